// Spaces: whether their replicas agree, and if not, what each one lacks and why.

import { Empty } from "../../common/actions.js";
import { route } from "../../common/api.js";
import { NONE, bytes, count, grouped, plural, shortId, sum } from "../../common/format.js";
import { Mark, Title } from "../../common/marks.js";
import type {
  Space,
  SpaceList,
  SpacePeople,
  SpaceStanding,
  SpaceSync,
  SpaceTip,
} from "../../common/openapi.js";
import { useSource } from "../../common/source.js";
import { Table } from "../../common/table.js";
import { NodeList } from "../mesh/context.js";
import { type From, MeshPanel, useGather, withText } from "../mesh/gather.js";
import { Access, AccessOf } from "./spaces/access.js";
import { CreateSpace, JoinSpace } from "./spaces/adding.js";
import { Contents, KeptContents } from "./spaces/contents.js";
import { Invites } from "./spaces/invites.js";
import { Members } from "./spaces/members.js";
import { Author, Participants, isAdmin } from "./spaces/participants.js";

type Replica = From<SpaceSync>;

/** Entries of one author that a replica lacks, and the replicas that have them all. */
interface Gap {
  author: string;
  first: number;
  last: number;
  holders: Replica[];
}

const MAX_GAPS = 5;

export function Spaces() {
  const rows = ({ spaces }: SpaceList) =>
    withText(
      spaces.map(({ id, name, status }) => ({ ...status, id, name })),
      "id",
      "name",
      "digest",
    );
  return (
    <>
      <h1>Spaces</h1>
      <MeshPanel title="Spaces of all nodes" source={useGather<SpaceList>("spaces")} rows={rows}>
        {(all) => (
          <Table
            rows={grouped(all, ({ name, id }) => `${name} ${id}`)}
            id={([id]) => id}
            empty={<Empty type="aether space create notes">No node has a space.</Empty>}
            columns={[
              [
                "Space",
                ([, [one]]) => one && <a href={route`#/spaces/${one.id}`}>{one.name}</a>,
                "text",
              ],
              ["Access", ([, some]) => <AccessOf replicas={some} />],
              ["Replicas", ([, some]) => <NodeList peers={some.map(({ from }) => from)} />, "text"],
              [
                "Entries",
                ([, some]) => count(Math.max(...some.map(({ entries }) => entries))),
                "number",
              ],
              ["", ([, some]) => <Agreement digests={some.map(({ digest }) => digest)} />],
              [
                "Warnings on",
                ([, some]) => {
                  const peers = some.filter((one) => one.warnings?.length).map(({ from }) => from);
                  return peers.length ? <NodeList peers={peers} /> : NONE;
                },
                "text",
              ],
            ]}
          />
        )}
      </MeshPanel>
      <div class="halves">
        <CreateSpace />
        <JoinSpace />
      </div>
    </>
  );
}

const Agreement = ({ digests }: { digests: string[] }) =>
  new Set(digests).size === 1 ? (
    <Mark tone="good">in sync</Mark>
  ) : (
    <Mark tone="warn">replicas differ</Mark>
  );

const feedOf = ({ author, incarnation }: SpaceTip) => `${author} ${incarnation}`;

/** Compares each replica's feeds with the longest that any replica has. */
function findGaps(replicas: Replica[]) {
  const tips = replicas.flatMap((replica) => replica.tips.map((tip) => ({ ...tip, replica })));
  const gaps = new Map<Replica, Gap[]>(replicas.map((replica) => [replica, []]));
  for (const [, copies] of grouped(tips, feedOf)) {
    const last = Math.max(...copies.map(({ number }) => number));
    const holders = copies.filter(({ number }) => number === last).map(({ replica }) => replica);
    const author = copies[0]?.author ?? "";
    for (const replica of replicas) {
      const own = copies.find((copy) => copy.replica === replica)?.number;
      // A list that was cut short says nothing about the feeds that it leaves out.
      const has = own ?? (replica.is_complete ? 0 : last);
      if (has < last) gaps.get(replica)?.push({ author, first: has + 1, last, holders });
    }
  }
  return replicas.map((replica) => ({ replica, gaps: gaps.get(replica) ?? [] }));
}

function reasonOf(replica: Replica, { holders }: Gap) {
  const sessions = holders.flatMap(({ peers }) =>
    peers.filter(({ peer }) => peer === replica.from),
  );
  if (replica.isStale) return "as of its last answer";
  if (replica.has_failed) return "its disk has failed";
  if (!replica.role || sessions.some((one) => !one.may_read)) return "it may not read the space";
  if (sessions.some((one) => one.has_rejected_early)) return "their times are ahead of its clock";
  const isLinked = holders.some(({ from }) => replica.peers.some(({ peer }) => peer === from));
  if (!isLinked) return "it isn't connected to a node that has them";
  const isWarned = [replica, ...holders].some(({ warnings }) => warnings.length);
  return isWarned ? "a problem may hold them back" : "they are on their way";
}

function Lacks({ replica, gaps }: { replica: Replica; gaps: Gap[] }) {
  const entries = sum(gaps, ({ first, last }) => last - first + 1);
  return (
    <>
      {entries === 0 && <Mark tone={replica.isStale ? "plain" : "good"}>nothing</Mark>}
      {gaps.slice(0, MAX_GAPS).map((gap) => (
        <div>
          <Mark tone="warn">
            {gap.first === gap.last ? `entry ${gap.last}` : `entries ${gap.first} to ${gap.last}`}
          </Mark>{" "}
          of <Author peer={gap.author} />: {reasonOf(replica, gap)}
        </div>
      ))}
      {gaps.length > MAX_GAPS && (
        <small>
          and more of {plural(gaps.length - MAX_GAPS, "other feed")}, {count(entries)} in all
        </small>
      )}
      {replica.tips.some((tip) => tip.is_forked) && (
        <small>An author has signed two entries with one number.</small>
      )}
      {replica.warnings.map((warning) => (
        <small>{warning}</small>
      ))}
    </>
  );
}

export function OneSpace({ id }: { id: string }) {
  const own = useSource<Space>(route`spaces/${id}`, { isOptional: true });
  const people = useSource<SpacePeople>(route`spaces/${id}/people`, { isOptional: true });
  const role = own.value?.status.role;
  const rows = (body: SpaceSync) => [
    {
      ...body,
      tips: withText(body.tips, "author"),
      peers: withText(body.peers, "peer"),
      warnings: [...body.warnings],
    },
  ];
  return (
    <Participants.Provider value={people.value?.people ?? []}>
      <Title under="Spaces">
        <bdi>{own.value?.name ?? shortId(id)}</bdi>{" "}
        {people.value && <Access mode={people.value.access} />}
      </Title>
      <MeshPanel
        title="Replicas"
        about="Nodes answer at different moments, so while people write, some always lack the newest entries."
        source={useGather<SpaceSync>(route`spaces/${id}/sync`)}
        rows={rows}
      >
        {(replicas) => (
          <Table
            rows={findGaps(replicas)}
            id={({ replica }) => replica.from}
            empty="No node has this space."
            columns={[
              ["Node", ({ replica }) => <Author peer={replica.from} />, "text"],
              ["Role", ({ replica }) => replica.role ?? NONE],
              ["Peers", ({ replica }) => count(replica.peers.length), "number"],
              ["Entries", ({ replica }) => count(sum(replica.tips, (tip) => tip.number)), "number"],
              ["Live", ({ replica }) => bytes(replica.bytes?.live), "number"],
              ["Dead", ({ replica }) => bytes(replica.bytes?.dead), "number"],
              ["Trashed", ({ replica }) => bytes(replica.bytes?.trashed), "number"],
              ["Lacks", (row) => <Lacks {...row} />, "text"],
            ]}
          />
        )}
      </MeshPanel>
      <Problems id={id} />
      {own.value && (role === "keeper" ? <KeptContents /> : <Contents id={id} />)}
      {own.value && <Members id={id} ownRole={role} source={people} />}
      {isAdmin(role) && <Invites id={id} isOwner={role === "owner"} />}
    </Participants.Provider>
  );
}

const Problems = ({ id }: { id: string }) => (
  <MeshPanel
    title="Problems"
    source={useGather<SpaceStanding>(route`spaces/${id}/standing`)}
    rows={({ problems }) => withText(problems, "kind", "message")}
  >
    {(problems) => (
      <Table
        rows={problems}
        id={({ from, message }) => `${from} ${message}`}
        empty="No node reports a problem."
        columns={[
          ["Node", ({ from }) => <Author peer={from} />, "text"],
          [
            "Kind",
            ({ kind, is_warning }) => (
              <Mark tone={is_warning ? "warn" : "plain"}>{kind.replaceAll("_", " ")}</Mark>
            ),
          ],
          ["What to know", ({ message }) => message, "text"],
        ]}
      />
    )}
  </MeshPanel>
);
