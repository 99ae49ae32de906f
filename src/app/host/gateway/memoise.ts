import { BoundedMap } from "../../../core/base/index.ts";

/** Caches the last `max` results of a pure function that most responses call with the same few arguments. */
export function memoise<Argument, Value>(
  max: number,
  compute: (argument: Argument) => Value,
): (argument: Argument) => Value {
  const results = new BoundedMap<Argument, Value>(max, "all");
  return (argument) => {
    const known = results.get(argument);
    if (known !== undefined) return known;
    const value = compute(argument);
    results.set(argument, value);
    return value;
  };
}
