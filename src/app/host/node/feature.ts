import type { FastifyInstance } from "fastify";
import type { Service } from "../../shared/async/index.ts";
import type { EpochContext } from "./roles/roles.ts";

/** Returns a feature's instance in one epoch. */
export type FeatureLookup = <T>(feature: Feature<T>) => T;

/** A function of the host, with its background services and its HTTP routes. `features.ts` lists them all. */
export interface Feature<T> {
  /**
   * Creates the instance for one epoch. `use` returns the instance of another feature. If two features need each other,
   * one of them must call `use` only later, from a callback.
   */
  open(epoch: EpochContext, use: FeatureLookup): T;
  /** The services that run during the epoch, in the order in which they start. */
  services?(instance: T, epoch: EpochContext): readonly Service[];
  /** Registers routes, once for all epochs. A handler calls `current` first, and again after every wait. */
  routes?(server: FastifyInstance, current: () => T): void;
}

/** Opens features for one epoch. Returns their instances, and their services in the order of the list. */
export function openFeatures(
  features: readonly Feature<unknown>[],
  epoch: EpochContext,
): { readonly use: FeatureLookup; readonly services: readonly Service[] } {
  const instances = new Map<Feature<unknown>, unknown>();
  const use = <T>(feature: Feature<T>): T => {
    if (!instances.has(feature)) instances.set(feature, feature.open(epoch, use));
    return instances.get(feature) as T;
  };
  const services = features.flatMap((feature) => {
    const instance = use(feature);
    return feature.services?.(instance, epoch) ?? [];
  });
  return { use, services };
}
