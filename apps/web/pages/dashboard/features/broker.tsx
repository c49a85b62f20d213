// What the pages of queues and jobs share: both show this node's copy of the broker's state.

import { Empty } from "../../common/actions.js";
import type { Maybe } from "../../common/format.js";
import { Mark } from "../../common/marks.js";
import type { ReplicaHealth } from "../../common/openapi.js";
import { Answer } from "../../common/panel.js";
import { useSource } from "../../common/source.js";
import { Prose } from "../mesh/problems.js";

/** Reads a list from the node's own copy, which answers also without a majority. */
export const useBroker = <T,>(list: string) => useSource<T[]>(`${list}?stale=true`);

/** Says when that copy can't be up to date. */
export const BrokerNotice = () => (
  <Answer source={useSource<ReplicaHealth[]>("replication/health?kind=broker")}>
    {([broker]) =>
      broker &&
      !["healthy", "degraded"].includes(broker.state) && (
        <div class="verdict warn">
          <div>
            <b>What you see is stale: it is this node's own copy</b>
            <div>
              The broker: <Prose text={broker.summary} />
            </div>
          </div>
        </div>
      )
    }
  </Answer>
);

export const NoBroker = ({ title }: { title: string }) => (
  <>
    <h1>{title}</h1>
    <div class="card">
      <Empty type="aether queue create">
        This node is not a member of a broker. Open a member's dashboard, or create one:
      </Empty>
    </div>
  </>
);

export const Stall = ({ why }: { why: Maybe<string> }) =>
  why ? (
    <>
      <Mark tone="warn">stalled</Mark> <span class="soft">{why}</span>
    </>
  ) : null;
