// Ways to plant a fault in the code under simulation.
import { SimSync } from "../../../sim/index.ts";
import type { SimEpoch } from "../../../sim/sync/sim-sync.ts";
import {
  FollowerHost,
  type HostEffect,
  type HostInput,
  type HostStep,
  WriterHost,
} from "../../../src/core/replica/index.ts";

/** Plants a fault, and returns a function that removes it. */
export type Plant = () => () => void;

/** Replaces a method. A mock would record every call, and so keep its arguments in memory. */
export function method<O, K extends keyof O>(
  object: O,
  name: K,
  replace: (original: O[K]) => O[K],
): Plant {
  return () => {
    const original = object[name];
    object[name] = replace(original);
    return () => {
      object[name] = original;
    };
  };
}

export function all(...plants: Plant[]): Plant {
  return () => {
    const removals = plants.map((plant) => plant()).reverse();
    return () => {
      for (const remove of removals) remove();
    };
  };
}

export function withFault<T>(plant: Plant, run: () => Promise<T>): Promise<T> {
  const remove = plant();
  return run().finally(remove);
}

export type Machine = WriterHost | FollowerHost;
export const writers = WriterHost.prototype;
export const followers = FollowerHost.prototype;

/** Replaces each step of these state machines. `step` is the correct one. */
export function steps(
  machines: Machine,
  faulty: (input: HostInput, step: (input: HostInput) => HostStep, machine: Machine) => HostStep,
): Plant {
  return method(
    machines as WriterHost,
    "step",
    (step) =>
      function (this: WriterHost, input, nowMs) {
        return faulty(input, (one) => step.call(this, one, nowMs), this);
      },
  );
}

export function inputs(
  machines: Machine,
  alter: (input: HostInput, machine: Machine) => HostInput,
): Plant {
  return steps(machines, (input, step, machine) => step(alter(input, machine)));
}

type EffectOf<T> = Extract<HostEffect, { type: T }>;

/** Replaces each effect of these types with any number of others. */
export function effects<T extends HostEffect["type"]>(
  machines: Machine,
  types: readonly T[],
  alter: (effect: EffectOf<T>, machine: Machine) => HostEffect | HostEffect[],
): Plant {
  return steps(machines, (input, step, machine) => {
    const result = step(input);
    const altered = result.effects.flatMap((effect) =>
      types.includes(effect.type as T) ? alter(effect as EffectOf<T>, machine) : effect,
    );
    return { ...result, effects: altered };
  });
}

/** Calls `onOpen` whenever a process opens an epoch. It does not catch up if that returns false. */
export function opening(onOpen: (epoch: SimEpoch, sync: SimSync) => boolean): Plant {
  return method(
    SimSync.prototype,
    "enter",
    (enter) =>
      function (this: SimSync, epoch) {
        if (onOpen(epoch, this)) enter.call(this, epoch);
      },
  );
}

/** Gives each plant state of its own. */
export function fresh(create: () => Plant): Plant {
  return () => create()();
}

/** Returns a function that keeps a value for as long as its owner lives. */
export function leak(): (owner: object, value: unknown) => void {
  const kept = new WeakMap<object, unknown>();
  return (owner, value) => void kept.set(owner, [kept.get(owner), value]);
}
