/** Wraps an object and replaces some of its members. The other members still operate on the original. */
export function override<T extends object>(target: T, replacements: Partial<T>): T {
  return new Proxy(target, {
    get(real, name) {
      if (name in replacements) return Reflect.get(replacements, name, replacements);
      const value: unknown = Reflect.get(real, name, real);
      return typeof value === "function" ? value.bind(real) : value;
    },
  });
}
