// Sorts problems by their causes. One dead node is a problem for every store and ledger that it
// belongs to, but there is only one thing to mend.

import { grouped } from "../../common/format.js";
import type {
  Overview,
  OverviewProblem as Problem,
  TestnetNode,
  TestnetNodes,
} from "../../common/openapi.js";

/** A problem with those that follow from it. It is as severe and as old as any of them. */
export interface Cause extends Problem {
  effects: Problem[];
}

const SEVERITIES = ["critical", "warning", "notice"];
/** The id of a replicated service's problem ends with a condition, or a concern about a member. */
const REPLICATED = /^(?:store|shardmap|broker|group|ledger|chain): .*: (\w+)(?: of (\w+))?$/;
/** The conditions and concerns that absent members bring about. */
const OF_ABSENCE = [
  "short_of_members",
  "no_quorum",
  "electing",
  "cut_off",
  "behind",
  "not_voting",
  "failing_leader",
];
const HEAL = "press Heal all, or run `aether testnet heal`";

const bySeverity = (a: Problem, b: Problem) =>
  SEVERITIES.indexOf(a.severity) - SEVERITIES.indexOf(b.severity);

/** Makes one problem of the nodes that are dead and those that are suspected. */
function withOneAbsence(problems: Problem[]): Problem[] {
  const absences = problems.filter(({ id }) => id === "dead" || id === "suspect");
  if (!absences[0]) return problems;
  const absence = {
    ...absences[0],
    id: "absent",
    says: absences.map(({ says }) => says).join("; "),
    nodes: absences.flatMap(({ nodes }) => nodes),
  };
  return [absence, ...problems.filter((problem) => !absences.includes(problem))];
}

function namedPeers({ id, says, advice }: Problem, { nodes }: Overview): string[] {
  const words = (text: string) => ` ${text.replace(/[,;:()`]/g, " ")} `;
  const text = words(`${id} ${says} ${advice}`);
  return nodes
    .filter(({ peer, name }) => text.includes(peer) || text.includes(words(name)))
    .map(({ peer }) => peer);
}

/** Returns the id of the problem that explains this one, or else a key that its likes share. */
function causeKey(problem: Problem, all: Problem[], mesh: Overview): string {
  const [, condition] = REPLICATED.exec(problem.id) ?? [];
  if (!condition) return problem.id;
  const named = namedPeers(problem, mesh);
  const isOfAbsence = OF_ABSENCE.includes(condition);
  const explains = ({ id, about, nodes }: Problem) => {
    const isNamed = named.some((peer) => nodes.includes(peer));
    if (id === "absent") return isOfAbsence && (isNamed || named.length === 0);
    if (about === "link") return isNamed && (isOfAbsence || condition === "cut");
    const isReporter = problem.nodes.some((peer) => nodes.includes(peer));
    return about === "disk" && condition === "disk_full" && (isNamed || isReporter);
  };
  return all.find(explains)?.id ?? (named.length > 0 ? `${condition} ${named}` : problem.id);
}

/** A testnet's nodes aren't started by hand, and its faults aren't the machine's. */
function testnetAdvice({ id, about, nodes }: Problem, testnet: TestnetNodes) {
  const has = (fault: (node: TestnetNode) => boolean) =>
    testnet.nodes.some((node) => nodes.includes(node.peer) && fault(node));
  if (id === "absent") {
    const hasFailed = has(({ process }) => process === "failed");
    return hasFailed ? `see why with \`aether testnet logs\`; then ${HEAL}` : HEAL;
  }
  if (about === "link" && has(({ deaf_to }) => deaf_to.length > 0)) return HEAL;
  return about === "disk" && has(({ disk_full }) => disk_full)
    ? `to free the disk, ${HEAL}`
    : undefined;
}

/** Returns the causes, the worst first. */
export function causesOf(mesh: Overview, testnet?: TestnetNodes): Cause[] {
  const all = withOneAbsence(mesh.problems);
  const groups = grouped(all, (problem) => causeKey(problem, all, mesh));
  const causes = groups.flatMap(([key, problems]) => {
    const [worst] = problems.sort(bySeverity);
    if (!worst) return [];
    const root = problems.find(({ id }) => id === key) ?? worst;
    return {
      ...root,
      severity: worst.severity,
      since: Math.min(...problems.map(({ since }) => since)),
      advice: (testnet && testnetAdvice(root, testnet)) ?? root.advice,
      effects: problems.filter((problem) => problem !== root),
    };
  });
  return causes.sort(bySeverity);
}

/** Counts the causes that need attention. */
export const countCauses = (mesh?: Overview) =>
  mesh?.problems && mesh.nodes
    ? causesOf(mesh).filter(({ severity }) => severity !== "notice").length
    : 0;
