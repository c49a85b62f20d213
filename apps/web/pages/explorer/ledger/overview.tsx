// The front page of a ledger, which follows its blocks.

import { useState } from "preact/hooks";

import { follow } from "../../common/api.js";
import { NONE, coins, count, sum } from "../../common/format.js";
import { useTask } from "../../common/loading.js";
import { Bar, Mark, State, Tile } from "../../common/marks.js";
import type { LedgerBlock, LedgerBlocks, LedgerRules } from "../../common/openapi.js";
import { Card } from "../../common/panel.js";
import { Table } from "../../common/table.js";
import { Age } from "../../common/time.js";
import { NodeName, isHalted, isOutage, useHealth } from "../health.js";
import { type DatedCall, callsOf, decidedColumns } from "./outcomes.js";
import type { Place } from "./place.js";

/** How many blocks and transactions are listed. */
const SHOWN = 8;
/** How many blocks the figures are about. */
const LOOKED_AT = 100;

interface Props {
  place: Place;
  blocks: LedgerBlock[];
  calls: DatedCall[];
}

export async function overview(place: Place) {
  const { blocks } = await place.get<LedgerBlocks>(`blocks?limit=${LOOKED_AT}`);
  const { version, upgrade } = await place.get<LedgerRules>("rules");
  return (
    <>
      <h1>{place.ledger.name}</h1>
      <Newest place={place} blocks={blocks} calls={await newestCalls(place, blocks)} />
      <p class="soft mono whole">ledger {place.ledger.id}</p>
      <p class="soft">
        Rules: version {version}
        {upgrade && `; version ${upgrade.version} from block ${count(upgrade.height)}`}
      </p>
    </>
  );
}

async function newestCalls(place: Place, blocks: LedgerBlock[]) {
  const calls: DatedCall[] = [];
  for (const { height, transactions } of blocks) {
    const room = SHOWN - calls.length;
    if (transactions > 0 && room > 0) calls.push(...(await callsOf(place, height, room)));
  }
  return calls;
}

function useNewest({ place, ...first }: Props) {
  const [blocks, setBlocks] = useState(first.blocks);
  const [calls, setCalls] = useState(first.calls);
  const start = first.blocks[0]?.height ?? 0;
  useTask((signal) => {
    // One block is requested at a time. On a busy ledger, all but the newest few are skipped.
    let waiting: LedgerBlock[] = [];
    let isLoading = false;
    const hear = async (block: LedgerBlock) => {
      setBlocks((blocks) => [block, ...blocks].slice(0, LOOKED_AT));
      if (block.transactions > 0) waiting = [block, ...waiting].slice(0, SHOWN);
      if (isLoading) return;
      isLoading = true;
      while (waiting.length > 0) {
        const fresh = await newestCalls(place, waiting.splice(0)).catch(() => []);
        setCalls((calls) => [...fresh, ...calls].slice(0, SHOWN));
      }
      isLoading = false;
    };
    return follow(`${place.path}/events`, signal, hear, undefined, `${start}`);
  });
  return { blocks, calls, isFresh: ({ height }: { height: number }) => height > start };
}

function Newest(props: Props) {
  const { place } = props;
  const { blocks, calls, isFresh } = useNewest(props);
  const { health } = useHealth();
  const [newest] = blocks;
  return (
    <>
      <div class="tiles">
        <Tile value={count(newest?.height ?? 0)} label="blocks" />
        <Tile
          value={newest ? <Age time={newest.time_ms} /> : "none yet"}
          label="newest block"
          tone={health && isOutage(health) && "bad"}
        />
        <Tile
          value={count(sum(blocks, (block) => block.transactions))}
          label="recent submissions"
        />
        <Tile value={coins(place.ledger.fee_text)} label="minimum fee" />
      </div>
      <Card title="Newest transactions">
        <Table<DatedCall>
          rows={calls}
          id={({ id }) => id}
          isFresh={isFresh}
          empty={`None in the last ${LOOKED_AT} blocks.`}
          columns={[["Time", ({ time_ms }) => <Age time={time_ms} />], ...decidedColumns(place)]}
        />
      </Card>
      <div class="columns">
        <Card title="Newest blocks">
          <Table<LedgerBlock>
            rows={blocks.slice(0, SHOWN)}
            id={({ height }) => height}
            isFresh={isFresh}
            empty="None yet."
            columns={[
              ["Block", ({ height }) => place.blockLink(height)],
              ["Time", ({ time_ms }) => <Age time={time_ms} />],
              ["Proposed by", ({ proposer }) => <NodeName peer={proposer} />],
              ["Submissions", ({ transactions }) => count(transactions || null), "number"],
            ]}
          />
        </Card>
        <Validators peers={place.ledger.validators} blocks={blocks} />
      </div>
    </>
  );
}

function Validators({ peers, blocks }: { peers: string[]; blocks: LedgerBlock[] }) {
  const { health, nodes } = useHealth();
  const position = (peer: string) => nodes.findIndex((node) => node.peer === peer);
  const led = (peer: string) => blocks.filter(({ proposer }) => proposer === peer).length;
  // Only blocks record missed turns, so the share says nothing about a time without blocks.
  const uptime = (peer: string) => {
    if (!health) return NONE;
    const state = nodes[position(peer)]?.state ?? "live";
    if (state !== "live") return <State of={state} />;
    if (isHalted(health)) return <Mark tone="warn">halted</Mark>;
    const turns = led(peer) + blocks.filter(({ missed }) => missed.includes(peer)).length;
    if (turns === 0 || isOutage(health)) return NONE;
    return (
      <Bar part={led(peer)} whole={turns}>
        {Math.floor((100 * led(peer)) / turns)} %
      </Bar>
    );
  };
  return (
    <Card
      title="Validators"
      about={`Share of leader turns that produced a block (last ${LOOKED_AT} blocks)`}
    >
      <Table
        rows={peers.toSorted((a, b) => position(a) - position(b))}
        id={(peer) => peer}
        columns={[
          ["Validator", (peer) => <NodeName peer={peer} />],
          ["Uptime", uptime],
          ["Blocks", (peer) => count(led(peer)), "number"],
        ]}
      />
    </Card>
  );
}
