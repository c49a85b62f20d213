// Buttons that inflict faults on a testnet. Other nodes have no such routes, and show none.

import { Form, useAction } from "../../common/actions.js";
import { post } from "../../common/api.js";
import { millis } from "../../common/format.js";
import { Mark } from "../../common/marks.js";
import type { TestnetFault, TestnetNodes } from "../../common/openapi.js";
import { Panel } from "../../common/panel.js";
import { useSource } from "../../common/source.js";

const DELAY_MS = 200;

export function useFaults() {
  const source = useSource<TestnetNodes>("testnet", { isOptional: true });
  const { run, outcome } = useAction();
  const inflict = (fault: TestnetFault, done: string) =>
    run(() => post("testnet/faults", fault).then(() => done));
  const find = (peer: string) => source.value?.nodes.find((node) => node.peer === peer);
  return { source, inflict, outcome, find };
}

export type Faults = ReturnType<typeof useFaults>;

interface Props {
  faults: Faults;
  peer: string;
}

export const Heal = ({ faults }: { faults: Faults }) => (
  <button class="small" onClick={() => faults.inflict({ fault: "heal" }, "All faults are undone.")}>
    Heal all
  </button>
);

/** The faults that a node suffers from. */
export function Inflicted({ faults, peer }: Props) {
  const node = faults.find(peer);
  if (!node) return null;
  const marks = [
    node.process !== "running" && node.process,
    node.side !== 0 && "cut off",
    node.deaf_to.length > 0 && `deaf to ${node.deaf_to.join(", ")}`,
    node.delay_ms > 0 && `${millis(node.delay_ms)} late`,
    node.disk_full && "disk full",
  ];
  return <>{marks.map((mark) => mark && <Mark tone="plain">{mark}</Mark>)}</>;
}

export function FaultButtons({ faults, peer, all }: Props & { all?: boolean }) {
  const found = faults.find(peer);
  if (!found) return null;
  const { node, name, process } = found;
  const button = (label: string, fault: TestnetFault, done: string, disabled = false) => (
    <button
      class="small"
      aria-label={`${label} ${name}`}
      disabled={disabled}
      onClick={() => faults.inflict(fault, `${name} ${done}.`)}
    >
      {label}
    </button>
  );
  // Without the node that serves it, the page could not undo the fault.
  const isSpared = node === faults.source.value?.node;
  const isOff = process !== "running";
  return (
    <span class="row buttons">
      {button("Kill", { fault: "kill", node }, "was killed", isSpared || isOff)}
      {button("Pause", { fault: "pause", node }, "is paused", isSpared || isOff)}
      {button("Cut", { fault: "cut", nodes: [node] }, "is cut off", isOff)}
      {button("Restart", { fault: "restart", node }, "was restarted")}
      {all && button("Delay", { fault: "delay", node, delay_ms: DELAY_MS }, "is delayed", isOff)}
      {all && button("Fill the disk", { fault: "fill", node }, "has a full disk", isOff)}
    </span>
  );
}

/** All faults for one node. */
export function FaultPanel({ faults, peer }: Props) {
  const found = faults.find(peer);
  if (!found) return null;
  const { node, name, api } = found;
  const deafen = ({ to }: Record<string, string>) =>
    faults.inflict({ fault: "deafen", node, to: [Number(to)] }, "The link is cut one way.");
  return (
    <Panel
      title="Try a fault"
      source={faults.source}
      about={<a href={api}>Open the dashboard of {name}</a>}
    >
      {({ nodes }) => (
        <>
          <div class="tools">
            <FaultButtons faults={faults} peer={peer} all />
          </div>
          {nodes.length > 1 && (
            <Form submit={deafen}>
              <label>
                Stop hearing
                <select name="to">
                  {nodes.map(
                    (other) =>
                      other.node !== node && <option value={other.node}>{other.name}</option>,
                  )}
                </select>
              </label>
              <button class="small">Cut one way</button>
            </Form>
          )}
          <div class="tools">
            <Heal faults={faults} /> <Inflicted faults={faults} peer={peer} /> {faults.outcome}
          </div>
        </>
      )}
    </Panel>
  );
}
