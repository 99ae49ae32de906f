import type { Author, StepBuilder } from "../base/index.ts";
import type { AcceptedBatch, ConsensusEffect, ConsensusRecord } from "../consensus/index.ts";
import type { Batch, Request } from "./batch.ts";
import { PbftCertificate } from "./certificate.ts";
import type { PbftMessage, SenderStatus } from "./messages.ts";
import type { PbftMisbehaviour } from "./misbehaviour.ts";
import type { NewView, ViewChange } from "./view-change.ts";
import type { Vote, VoteCertificate } from "./vote.ts";
import type { LogWriter } from "./vote-log.ts";

/** The outputs of the agreement. Records are durable before any message is sent. */
export interface AgreementOutput extends LogWriter {
  request(request: Request): void;
  propose(batch: Batch, vote: Vote): void;
  vote(vote: Vote): void;
  certificate(certificate: VoteCertificate): void;
  /** Forwards to `to` a vote of another writer that it has not seen. */
  forwardVote(vote: Vote, to: Author): void;
  viewChange(change: ViewChange, certificate: VoteCertificate | undefined): void;
  newView(newView: NewView): void;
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
  broadcast(message: PbftMessage): void;
  toPrimary(message: PbftMessage): void;
  send(to: Author, message: PbftMessage): void;
  status(): SenderStatus;
  /** Called for every accepted batch. */
  onProgress(): void;
}

/** Turns the outputs of the agreement into records, effects and messages. */
export function createAgreementOutput(ports: OutputPorts): AgreementOutput {
  const perform = (effect: ConsensusEffect): void => void ports.step().effects.push(effect);
  return {
    log: (record) => void ports.step().records.push({ type: "log", record }),
    guard: (index) => void ports.step().records.push({ type: "guard", place: index }),
    request: ({ wire }) => ports.broadcast({ type: "request", wire }),
    propose: ({ wire: batch }, vote) =>
      ports.broadcast({ type: "propose", batch, vote, ...ports.status() }),
    vote: (vote) => {
      const message = { type: "vote", vote, ...ports.status() } as const;
      if (ports.isCollected) ports.toPrimary(message);
      else ports.broadcast(message);
    },
    certificate: (certificate) => {
      if (ports.isCollected) ports.broadcast({ type: "certificate", certificate });
    },
    forwardVote: (vote, to) => ports.send(to, { type: "vote", vote, ...ports.status() }),
    viewChange: (change, certificate) =>
      ports.broadcast({ type: "view-change", change, certificate, ...ports.status() }),
    newView: (newView) => ports.broadcast({ type: "new-view", newView }),
    accept: (batch) => {
      ports.onProgress();
      perform({ type: "accept", batch });
    },
    certified: (certificate) =>
      perform({ type: "certificate", certificate: new PbftCertificate(certificate) }),
    misbehaviour: (proof) => perform({ type: "misbehaviour", proof }),
    violation: (detail) => perform({ type: "violation", detail }),
  };
}
