import type { Author, StepBuilder } from "../base/index.ts";
import type { AcceptedBatch, ConsensusEffect, ConsensusRecord } from "../consensus/index.ts";
import type { Batch, Request } from "./batch.ts";
import { PbftCertificate } from "./certificate.ts";
import type { Aside, PbftMessage } from "./messages.ts";
import type { PbftMisbehaviour } from "./misbehaviour.ts";
import type { Opening, ViewChange } from "./view-change.ts";
import type { Vote, VoteCertificate } from "./vote.ts";
import type { LogWriter } from "./vote-log.ts";

/** The outputs of the agreement. Records are durable before any message is sent. */
export interface AgreementOutput extends LogWriter {
  request(request: Request): void;
  propose(batch: Batch, vote: Vote): void;
  vote(vote: Vote): void;
  certificate(certificate: VoteCertificate): void;
  /** Forwards to `to` a vote of another writer that it has not seen. */
  show(vote: Vote, to: Author): void;
  leave(change: ViewChange, certificate: VoteCertificate | undefined): void;
  open(newView: Opening): void;
  accept(batch: AcceptedBatch): void;
  certified(certificate: VoteCertificate): void;
  misbehaviour(proof: PbftMisbehaviour): void;
  violation(detail: string): void;
}

/** How a participant sends messages: `broadcast` to all peers, `toPrimary` to the primary alone. */
interface OutputPorts {
  /** Votes go to the primary, which broadcasts the certificate that they make. */
  readonly isCollected: boolean;
  /** The step in progress. */
  step(): StepBuilder<ConsensusRecord, ConsensusEffect>;
  tell(message: PbftMessage): void;
  toPrimary(message: PbftMessage): void;
  send(to: Author, message: PbftMessage): void;
  aside(): Aside;
  /** Called for every accepted batch. */
  progressed(): void;
}

/** Turns the outputs of the agreement into records, effects and messages. */
export function sayThrough(ports: OutputPorts): AgreementOutput {
  const perform = (effect: ConsensusEffect): void => void ports.step().effects.push(effect);
  return {
    log: (record) => void ports.step().records.push({ type: "log", record }),
    guard: (index) => void ports.step().records.push({ type: "guard", place: index }),
    request: ({ wire }) => ports.tell({ type: "request", wire }),
    propose: ({ wire: batch }, vote) =>
      ports.tell({ type: "propose", batch, vote, ...ports.aside() }),
    vote: (vote) => {
      const message = { type: "vote", vote, ...ports.aside() } as const;
      if (ports.isCollected) ports.toPrimary(message);
      else ports.tell(message);
    },
    certificate: (certificate) => {
      if (ports.isCollected) ports.tell({ type: "certificate", certificate });
    },
    show: (vote, to) => ports.send(to, { type: "vote", vote, ...ports.aside() }),
    leave: (change, certificate) =>
      ports.tell({ type: "view-change", change, certificate, ...ports.aside() }),
    open: (newView) => ports.tell({ type: "opening", opening: newView }),
    accept: (batch) => {
      ports.progressed();
      perform({ type: "accept", batch });
    },
    certified: (certificate) =>
      perform({ type: "certificate", certificate: new PbftCertificate(certificate) }),
    misbehaviour: (proof) => perform({ type: "misbehaviour", proof }),
    violation: (detail) => perform({ type: "violation", detail }),
  };
}
