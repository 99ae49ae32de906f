import { assert } from "../base/index.ts";

/** Arithmetic in GF(2^8), as in AES: elements are bytes, and addition is exclusive or. */
const powers = new Uint8Array(255);
const logarithms = new Uint8Array(256);
for (let i = 0, power = 1; i < 255; i++) {
  powers[i] = power;
  logarithms[power] = i;
  // Multiply by 3, which generates the multiplicative group.
  power ^= (power << 1) ^ (power & 0x80 ? 0x11b : 0);
}

function multiply(a: number, b: number): number {
  if (a === 0 || b === 0) return 0;
  return powers[((logarithms[a] ?? 0) + (logarithms[b] ?? 0)) % 255] ?? 0;
}

function divide(a: number, b: number): number {
  assert(b !== 0, "nothing is divided by zero");
  return a === 0 ? 0 : (powers[((logarithms[a] ?? 0) + 255 - (logarithms[b] ?? 0)) % 255] ?? 0);
}

/** Evaluates a polynomial at `x`. The constant term is the first coefficient. */
export function evaluate(coefficients: readonly number[], x: number): number {
  return coefficients.reduceRight((sum, coefficient) => multiply(sum, x) ^ coefficient, 0);
}

/** Returns the Lagrange coefficients for interpolating the value at `at` from the values at `xs`. */
export function lagrangeCoefficientsAt(xs: readonly number[], at: number): readonly number[] {
  return xs.map((x) =>
    xs.reduce(
      (weight, other) => (other === x ? weight : divide(multiply(weight, at ^ other), x ^ other)),
      1,
    ),
  );
}

/** Returns the sum of the values, each multiplied by its weight. */
export function weightedSum(weights: readonly number[], values: readonly number[]): number {
  return values.reduce((sum, value, i) => sum ^ multiply(weights[i] ?? 0, value), 0);
}
