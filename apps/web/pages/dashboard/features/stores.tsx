// Stores, sharded maps and the broker: their leaders, their members' lag, and who holds locks.

import { useState } from "preact/hooks";

import { Empty } from "../../common/actions.js";
import { route } from "../../common/api.js";
import { NONE, ago, count, seconds } from "../../common/format.js";
import { Mark, State } from "../../common/marks.js";
import type { KvLocks, Replica, ReplicaHealth } from "../../common/openapi.js";
import { Answer, Panel } from "../../common/panel.js";
import { useSource } from "../../common/source.js";
import { Table } from "../../common/table.js";
import { NodeLink, useNameOrder } from "../mesh/context.js";
import { Prose } from "../mesh/problems.js";

const KINDS: Record<string, string> = { store: "Store", shardmap: "Sharded map", broker: "Broker" };

export const Summary = ({ of }: { of: ReplicaHealth }) => (
  <>
    <State of={of.state} /> <Prose text={of.advice ? `${of.summary}: ${of.advice}` : of.summary} />
    {of.concerns.map(({ summary, advice }) => (
      <span key={summary}>
        <br />
        <Mark tone="warn">concern</Mark> <Prose text={`${summary}: ${advice}`} />
      </span>
    ))}
  </>
);

export function Stores() {
  const source = useSource<ReplicaHealth[]>("replication/health");
  const none = <Empty type="aether kv create">This node is not a member of a store.</Empty>;
  return (
    <>
      <h1>Stores</h1>
      {!source.value && (
        <Panel title="Stores" source={source}>
          {() => null}
        </Panel>
      )}
      <Answer source={source}>
        {(all) => {
          const stores = all.filter(({ kind }) => kind === "store").map(({ name }) => name);
          return (
            <>
              <div class="halves top">
                {all
                  .filter(({ kind }) => kind in KINDS)
                  .map((one) => (
                    <Panel
                      key={`${one.kind} ${one.name}`}
                      title={`${KINDS[one.kind]} ${one.name}`}
                      about={<Summary of={one} />}
                      source={source}
                    >
                      {() => <Members members={one.members} />}
                    </Panel>
                  ))}
              </div>
              {stores.length > 0 ? <LocksOf stores={stores} /> : <div class="card">{none}</div>}
            </>
          );
        }}
      </Answer>
    </>
  );
}

const rank = (member: Replica) => Number(member.is_leader) + Number(member.is_voter);

const roleOf = ({ is_leader, is_voter }: Replica) =>
  is_leader ? <State of="leader" /> : is_voter ? "voter" : "learner";

function Members({ members }: { members: Replica[] }) {
  const byNode = useNameOrder();
  return (
    <Table
      rows={members.toSorted((a, b) => rank(b) - rank(a) || byNode(a.peer, b.peer))}
      first={10}
      id={(member) => member.peer}
      columns={[
        ["Member", (member) => <NodeLink peer={member.peer} />],
        ["Role", roleOf],
        ["State", (member) => <State of={member.state} />],
        ["Entries behind", (member) => count(member.behind), "number"],
      ]}
    />
  );
}

function LocksOf({ stores }: { stores: string[] }) {
  const [chosen = "", choose] = useState<string>();
  const store = stores.includes(chosen) ? chosen : (stores[0] ?? "");
  const source = useSource<KvLocks>(route`stores/${store}/locks`);
  const about = stores.length > 1 && (
    <select
      aria-label="Store"
      value={store}
      onChange={(event) => choose(event.currentTarget.value)}
    >
      {stores.map((name) => (
        <option key={name}>{name}</option>
      ))}
    </select>
  );
  return (
    <>
      <Panel title={`Locks and elections in ${store}`} about={about} source={source}>
        {({ locks, is_stale, is_complete }) => (
          <>
            {is_stale && (
              <p class="note">
                <Mark tone="warn">stale</Mark> This node knows of no leader, and shows its own copy.
              </p>
            )}
            <Table
              rows={locks}
              id={(lock) => lock.name}
              empty={<Empty type="etcdctl lock deploy">Nobody holds a lock.</Empty>}
              columns={[
                ["Lock", (lock) => lock.name, "text"],
                ["Holder's lease", ({ holder }) => <span class="mono">{holder.lease}</span>],
                ["Value", ({ holder }) => holder.value || NONE, "text"],
                ["Fencing token", ({ holder }) => count(holder.token), "number"],
                ["Waiting", (lock) => count(lock.waiting), "number"],
              ]}
            />
            {!is_complete && <p class="foot">There are more locks or leases than are listed.</p>}
          </>
        )}
      </Panel>
      <Panel title={`Leases in ${store}`} source={source}>
        {({ leases }) => (
          <Table
            rows={leases}
            id={(lease) => lease.id}
            empty="There is no lease."
            columns={[
              ["Lease", (lease) => <span class="mono">{lease.id}</span>],
              ["Keys", (lease) => lease.keys.join(", ") || NONE, "text"],
              ["Time to live", (lease) => seconds(lease.ttl_seconds), "number"],
              ["Renewed", (lease) => ago(lease.renewed_ms), "number"],
            ]}
          />
        )}
      </Panel>
    </>
  );
}
