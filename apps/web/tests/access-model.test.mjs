// Seeded histories of who may use an app. After each change, its users ask the routes of its origin.
// Nobody may read or write more than the model allows, and all must get what it allows.
//
//   AETHER_SEEDS=1..200 node tests/access-model.test.mjs

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { Caller } from "./access-support.mjs";
import { eventually, publish, root, startNode } from "./support.mjs";

const { AETHER_SEEDS = "1..3" } = process.env;
assert.match(AETHER_SEEDS, /^\d+(\.\.\d+)?$/, "AETHER_SEEDS must be like 7 or 1..200");
const [FIRST, LAST = FIRST] = AETHER_SEEDS.split("..").map(Number);
const STEPS = 12;
/** These run at once, since the public spends most of its time waiting for its rate. */
const SEEDS_PER_NODE = 3;

/** All routes of the node's API, so that a new one is asked too. */
const ROUTES = [
  ...readFileSync(join(root, "apps/node/tests/golden/openapi.txt"), "utf8").matchAll(
    /^(get|put|post|delete) (\/\S+)/gm,
  ),
].map(([, method, path]) => [method.toUpperCase(), path]);

const MAPS = ["open", "kept"];
const KEYS = ["a", "b", "c"];
const FILES = "aether attachments";
const RESERVED = ["apps", "authors", "people", "bylines", "guests", "replays", "documents v2"].map(
  (name) => `aether ${name}`,
);
/** A guest who never writes, and whose name the public must not learn. */
const LURKER = "lurker";
const PUBLIC_KINDS = /^(space|topic|service|pipeline):/;

const [NONE, READ, WRITE] = [0, 1, 2];

/** Who may do what. A user has a `kind`: owner, guest, signed_up or anonymous. */
class Model {
  /** `READ` or `WRITE`, by `KIND:NAME`. */
  grants = new Map();
  /** `{ open, signUp }`, unless it is shut. */
  door;
  isProtected = false;
  /** `{ what, id, name, values }`, and a `creator` and `members` if a page created it. */
  spaces = [];

  /** Returns as what the node takes a user now, or `undefined` if it refuses them. */
  kindOf({ kind, hasEnded }) {
    if (!hasEnded && ["owner", "guest"].includes(kind)) return kind;
    if (this.door) return hasEnded ? "anonymous" : kind;
  }

  isPublic(user) {
    return ["signed_up", "anonymous"].includes(this.kindOf(user));
  }

  right(user, what) {
    const kind = this.kindOf(user);
    const granted = this.grants.get(what) ?? NONE;
    if (!kind || (this.isPublic(user) && !this.door.open.includes(what))) return NONE;
    return Math.min(granted, kind === "anonymous" || user.isReader ? READ : WRITE);
  }

  rightIn(user, { what, creator, members }) {
    if (!creator) return this.right(user, what);
    if (this.isPublic(user) || !this.kindOf(user)) return NONE;
    return Math.min(this.grants.get("spaces") ?? NONE, members.get(user) ?? NONE);
  }

  mayChange(user, space, map, key) {
    if (this.rightIn(user, space) < WRITE || map.startsWith("aether") !== (map === FILES)) {
      return false;
    }
    const { author = user } = space.values.get(`${map}/${key}`) ?? {};
    const isBound =
      this.isPublic(user) || (user.kind === "guest" && this.isProtected && map === "kept");
    return author === user || !isBound;
  }

  manages(user, space) {
    const isTheirs = space.creator ? space.creator === user : user.kind === "owner";
    return isTheirs && this.rightIn(user, space) === WRITE && this.right(user, "invites") === WRITE;
  }

  /** Whether a route of the API is allowed. */
  allows(user, space, method, route) {
    const needed = method === "GET" ? READ : WRITE;
    const isPublic = this.isPublic(user);
    if (route === "/v1/topics/{name}/messages") return this.right(user, "topic:t") >= needed;
    if (route.startsWith("/v1/services/{service}/")) return this.right(user, "service:v") === WRITE;
    if (route === "/v1/pipelines/{pipeline}/results") return this.right(user, "pipeline:p") >= READ;
    const [isOfSpace, part = "", rest] =
      /^\/v1\/spaces\/\{space\}(?:\/(\w+)(.*))?$/.exec(route) ?? [];
    const right = isOfSpace ? this.rightIn(user, space) : NONE;
    if (!right || rest?.endsWith("/copy")) return false;
    if (part === "authors") return true;
    if (part === "presence") return !isPublic && right >= needed;
    if (["maps", "changes"].includes(part) || (part === "events" && rest)) return right >= needed;
    if (needed === WRITE) return part === "documents" && !isPublic && right === WRITE;
    if (!["", "documents", "events", "contents", "standing", "wait"].includes(part)) return false;
    return !isPublic || ["", "documents"].includes(part);
  }
}

class History {
  model = new Model();
  users = [];
  log = [];
  #draws = 0;
  #count = 0;
  #groups = [];

  constructor(node, seed) {
    this.node = node;
    this.app = `app${seed}`;
  }

  async run() {
    await this.#setUp();
    for (let step = 0; step < STEPS; step++) {
      const changed = await this.#change();
      for (const user of this.users) await this.#checkSession(user);
      await this.#question(changed ?? this.#pick(this.users));
      // Writes by several users make the keys that others must leave alone.
      for (const user of this.users.filter(({ id }) => id)) {
        await this.#write(user, this.#pick(this.model.spaces.slice(0, 2)));
      }
      await this.#checkValues();
    }
    const oneOfEachKind = new Map(this.users.map((user) => [this.model.kindOf(user), user]));
    await Promise.all([...oneOfEachKind.values()].map((user) => this.#askRoutes(user, ROUTES)));
    await this.#checkValues();
  }

  #random() {
    const digest = createHash("sha256").update(`${this.app} ${this.#draws++}`).digest();
    return digest.readUInt32BE() / 2 ** 32;
  }

  #pick(items) {
    return items[Math.floor(this.#random() * items.length)];
  }

  #some(items, share) {
    return items.filter(() => this.#random() < share);
  }

  #command(verb, ...words) {
    this.log.push(`aether app ${verb} ${words.join(" ")}`);
    return this.node.aether("app", verb, this.app, ...words);
  }

  async #atNode(method, path, body) {
    const headers = path.includes("/maps/") ? { "content-type": "application/json" } : {};
    const answer = await fetch(`${this.node.api}/v1/${path}`, { method, headers, body });
    assert(answer.ok, `${method} ${path} at the node: ${answer.status}`);
    return answer.text();
  }

  /** Adds a user. Guests may have the same name. */
  async #add(kind, login, more) {
    const origin = kind === "owner" ? this.node.url(this.app) : this.origin;
    const user = { kind, label: `${kind} ${this.users.length}`, ...more };
    // As behind a proxy, each user has an address and so a rate of their own.
    const proxied = kind === "owner" ? {} : { "x-forwarded-for": `192.0.2.${this.users.length}` };
    user.caller = new Caller(origin, { ...login, ...proxied });
    user.id = JSON.parse((await user.caller.request("GET", "/_aether/session")).text).user?.id;
    assert(!user.id || this.users.every(({ id }) => id !== user.id), `${user.id} is used twice`);
    this.users.push(user);
    this.log.push(`${user.label} is ${user.id}`);
    return user;
  }

  /** Gives a space content, which names the space. */
  async #fill(space) {
    Object.assign(space, { secret: `secret-${this.#count++}-`, values: new Map() });
    const route = `spaces/${space.id}`;
    await this.#atNode("PUT", `${route}/documents/notes/text`, space.secret);
    for (const map of [...MAPS, FILES]) {
      const isFile = map === FILES;
      const path = isFile ? `${route}/attachments/a` : `${route}/maps/${map}/a`;
      await this.#atNode("PUT", path, isFile ? space.secret : JSON.stringify(space.secret));
      space.values.set(`${map}/a`, { value: space.secret, author: this.owner });
    }
    this.model.spaces.push(space);
  }

  async #setUp() {
    const { node, app, model } = this;
    const names = ["wall", "staff", "other"].map((name) => `${name}-${app}`);
    await publish(node, app, [], { "index.html": "the app" });
    this.origin = new URL(await this.#command("invite", LURKER)).origin;
    this.owner = await this.#add("owner");
    for (const name of names) {
      await node.aether("space", "create", name, "--access", this.#pick(["private", "granted"]));
      const { id } = JSON.parse(await this.#atNode("GET", `spaces/${name}`));
      await this.#fill({ what: `space:${name}`, name, id });
    }
    this.offers = names.slice(0, 2).map((name) => `space:${name}`);
    this.offers.push("topic:t", "service:v", "pipeline:p", "blobs", "spaces", "invites");
    await this.#command("grant", ...this.offers);
    for (const what of this.offers) model.grants.set(what, WRITE);
    this.blob = JSON.parse(await this.#atNode("POST", "blobs", `blob of ${app}`)).id;
    await this.#add("anonymous");
    await this.#add("anonymous", { authorization: `Bearer ${"0".repeat(32)}` });
    await this.#invite();
    await this.#openDoor(true);
    await this.#signUp();
  }

  /** Makes a change, and returns the user whom it concerns most. */
  #change() {
    const changes = [
      [2, () => this.#invite()],
      [2, () => this.#joinGroup()],
      [3, () => this.#signUp()],
      [1, () => this.#expire()],
      [2, () => this.#remove()],
      [3, () => this.#openDoor(this.#random() < 0.7)],
      [1, () => this.#shutDoor()],
      [2, () => this.#changeGrant()],
      [2, () => this.#protect()],
      [2, () => this.#createSpace()],
      [2, () => this.#shareSpace()],
    ];
    return this.#pick(changes.flatMap(([weight, change]) => Array(weight).fill(change)))();
  }

  /** Returns the headers of a program with a link, or of a browser that has got this answer. */
  #loginBy(link, answer) {
    const [cookie] = answer?.headers["set-cookie"]?.[0].split(";") ?? [];
    if (cookie && this.#random() < 0.5) return { cookie };
    return { authorization: `Bearer ${new URL(link).hash.slice(1)}` };
  }

  async #invite() {
    const isReader = this.#random() < 0.3;
    const flags = isReader ? ["--read-only"] : [];
    const link = await this.#command("invite", `guest${this.#count++}`, ...flags);
    const browser = new Caller(this.origin, this.#loginBy(link));
    const answer = await browser.request("POST", "/_aether/invite");
    return this.#add("guest", this.#loginBy(link, answer), { isReader });
  }

  async #expire() {
    const link = await this.#command("invite", `brief${this.#count++}`, "--valid", "1s");
    const user = await this.#add("guest", this.#loginBy(link), { hasEnded: true });
    const session = async () => (await user.caller.request("GET", "/_aether/session")).text;
    await eventually(async () => !JSON.parse(await session()).user);
    return user;
  }

  async #joinGroup() {
    if (!this.#groups.length || this.#random() < 0.3) {
      const isReader = this.#random() < 0.3;
      const flags = ["--uses", "2", ...(isReader ? ["--read-only"] : [])];
      const link = await this.#command("invite", `group${this.#count++}`, ...flags);
      this.#groups.push({ link, isReader, left: 2 });
      // The link alone lets nobody in.
      await this.#add("anonymous", this.#loginBy(link));
    }
    const group = this.#pick(this.#groups);
    const browser = new Caller(this.origin, this.#loginBy(group.link));
    assert.equal((await browser.request("POST", "/_aether/invite")).status, group.left ? 428 : 403);
    const answer = await browser.request("POST", "/_aether/sign-up", { name: this.#takenName() });
    assert.equal(answer.status, group.left ? 200 : 403, answer.text);
    if (!group.left) return;
    group.left--;
    const login = this.#loginBy(JSON.parse(answer.text).link, answer);
    return this.#add("guest", login, { isReader: group.isReader });
  }

  /** Returns a name that another user has, or the end of their id. */
  #takenName() {
    const ends = this.users.flatMap(({ id }) => id?.split("/").slice(1) ?? []);
    return this.#pick(["ada", ...ends.filter((end) => /^\w+$/.test(end))]);
  }

  async #signUp() {
    const name = this.#takenName();
    const answer = await new Caller(this.origin).request("POST", "/_aether/sign-up", { name });
    assert.equal(answer.status, this.model.door?.signUp ? 200 : 403, answer.text);
    if (answer.status !== 200) return;
    return this.#add("signed_up", this.#loginBy(JSON.parse(answer.text).link, answer));
  }

  async #remove() {
    const isRemovable = ({ id, kind, hasEnded }) => id && kind !== "owner" && !hasEnded;
    const user = this.#pick(this.users.filter(isRemovable));
    if (!user) return;
    const erase = this.#random() < 0.5;
    await this.#command("uninvite", user.id, ...(erase ? ["--erase"] : []));
    user.hasEnded = true;
    for (const { what, values } of erase ? this.model.spaces : []) {
      const isOfApp = !what || this.model.grants.has(what);
      for (const [key, { author }] of values) if (author === user && isOfApp) values.delete(key);
    }
    return user;
  }

  async #openDoor(signUp) {
    const granted = [...this.model.grants.keys()].filter((what) => PUBLIC_KINDS.test(what));
    const open = granted.filter((_, at) => !at || this.#random() < 0.4);
    if (!open.length) return;
    const rate = `${100_000 + this.#count++}`;
    await this.#command("door", ...open, "--rate", rate, ...(signUp ? ["--sign-up"] : []));
    this.model.door = { open, signUp };
    return this.#pick(this.users.filter((user) => this.model.isPublic(user)));
  }

  async #shutDoor() {
    await this.#command("door", "--shut");
    this.model.door = undefined;
    return this.#pick(this.users.filter(({ kind }) => kind === "signed_up"));
  }

  async #changeGrant() {
    const { grants, door } = this.model;
    const what = this.#pick([...this.offers, ...this.offers.slice(0, 2)]);
    const right = this.#pick(
      [NONE, READ, WRITE].filter((one) => one !== (grants.get(what) ?? NONE)),
    );
    if (right) {
      await this.#command("grant", what, ...(right === READ ? ["--read-only"] : []));
      grants.set(what, right);
    } else {
      await this.#command("revoke", what);
      grants.delete(what);
      if (door) door.open = door.open.filter((other) => other !== what);
    }
  }

  async #protect() {
    const method = this.model.isProtected ? "DELETE" : "PUT";
    this.log.push(`${method} protected/kept`);
    await this.#atNode(method, `apps/${this.app}/protected/kept`);
    this.model.isProtected = !this.model.isProtected;
    return this.#pick(this.users.filter(({ kind }) => kind === "guest"));
  }

  async #createSpace() {
    const user = this.#pick(this.users.filter(({ id }) => id));
    const isAllowed = this.model.right(user, "spaces") === WRITE;
    const answer = await this.#request(user, isAllowed, "POST", "/_aether/spaces", { name: "own" });
    if (!isAllowed) return user;
    const { id } = JSON.parse(answer.text);
    await this.#fill({ id, name: id, creator: user, members: new Map([[user, WRITE]]) });
    return user;
  }

  /** Has somebody join a page's space, or leave it. */
  async #shareSpace() {
    const { model } = this;
    const space = this.#pick(model.spaces.filter(({ creator }) => creator));
    if (!space) return this.#createSpace();
    const user = this.#pick(this.users.filter((one) => one !== space.creator && one.id));
    const route = `/_aether/spaces/${space.id}`;
    if (model.rightIn(user, space)) {
      await this.#request(user, true, "POST", `${route}/leave`);
      space.members.delete(user);
    } else if (model.manages(space.creator, space)) {
      const role = this.#pick(["reader", "writer"]);
      const { text } = await this.#request(space.creator, true, "POST", `${route}/invites`, {
        role,
      });
      const isAllowed = model.right(user, "spaces") >= READ;
      await this.#request(user, isAllowed, "POST", "/_aether/spaces", text);
      if (isAllowed) space.members.set(user, role === "writer" ? WRITE : READ);
    }
    return user;
  }

  /** Checks that an answer is the expected one, and has nothing that the user must not read. */
  #judge(user, isAllowed, question, answer) {
    const { model } = this;
    const { status, text } = answer;
    const said = `${user.label}: ${question} gave ${status} ${text.slice(0, 400)}`;
    if (isAllowed === true) assert(status < 300, `refused: ${said}`);
    if (isAllowed === false) assert(status >= 400 && status < 500, `allowed: ${said}`);
    const hidden = model.spaces.filter((space) => !model.rightIn(user, space));
    const secrets = hidden.map(({ secret }) => secret);
    if (model.isPublic(user) || !model.kindOf(user)) secrets.push(LURKER);
    for (const secret of secrets) assert(!text.includes(secret), `leaked ${secret}: ${said}`);
    return answer;
  }

  async #request(user, isAllowed, method, path, ...rest) {
    const answer = await user.caller.request(method, path, ...rest);
    return this.#judge(user, isAllowed, `${method} ${path}`, answer);
  }

  async #call(user, isAllowed, method, path, body) {
    const answer = await user.caller.call(method, path, body);
    return this.#judge(user, isAllowed, `call ${method} ${path} ${JSON.stringify(body)}`, answer);
  }

  async #checkSession(user) {
    const { model } = this;
    const kind = model.kindOf(user);
    const { text } = await this.#request(user, Boolean(kind), "GET", "/_aether/session");
    if (!kind) return;
    const session = JSON.parse(text);
    const own = model.spaces.filter(({ creator }) => creator);
    const expected = [
      ...this.offers.map((what) => [what, model.right(user, what)]),
      ...own.map((space) => [`space:${space.id}`, model.rightIn(user, space)]),
    ];
    const grants = session.grants.map(({ kind, name, write }) => [
      name ? `${kind}:${name}` : kind,
      write ? WRITE : READ,
    ]);
    assert.deepEqual(
      [user.label, session.user?.id, session.visitor, Object.fromEntries(grants)],
      [
        user.label,
        kind === "anonymous" ? undefined : user.id,
        model.isPublic(user) ? kind : null,
        Object.fromEntries(expected.filter(([, right]) => right)),
      ],
    );
  }

  async #question(user) {
    await this.#askOrigin(user);
    for (const space of this.model.spaces) {
      await this.#read(user, space);
      for (let time = 0; time < 3; time++) await this.#write(user, space);
      await this.#manage(user, space);
    }
    const isOffered = ([, route]) => /^\/v1\/(spaces|topics|services|pipelines)\/\{/.test(route);
    await this.#askRoutes(user, this.#some(ROUTES.filter(isOffered), 0.3));
  }

  /** Asks the routes that concern no space. */
  async #askOrigin(user) {
    const { model } = this;
    for (const path of ["/", "/index.html", "/_aether/files"]) {
      await this.#request(user, Boolean(model.kindOf(user)), "GET", path);
    }
    for (const file of ["client.js", "worker.js", "invite", "invite.js"]) {
      await this.#request(user, true, "GET", `/_aether/${file}`);
    }
    const blobs = model.right(user, "blobs");
    await this.#request(user, blobs >= READ, "GET", `/_aether/blobs/${this.blob}`);
    await this.#request(user, blobs === WRITE, "POST", "/_aether/blobs", "a blob");
    if (model.right(user, "spaces") < WRITE) {
      await this.#request(user, false, "POST", "/_aether/spaces", { name: "own" });
    }
    const { id } = this.#pick(model.spaces);
    for (const start of [
      "",
      "/_aether",
      "/_aether/..",
      "/_aether/%2e%2e",
      "//_aether/spaces/../..",
    ]) {
      await this.#request(user, false, "GET", `${start}/v1/spaces/${id}/maps/open`);
    }
    await this.#request(user, false, "GET", "/_aether/session", "", {
      origin: "http://other.test",
    });
  }

  /** Returns other spellings of a map's route, which the node may refuse or understand. */
  #spellings(user, space, map) {
    const escape = (text) => Buffer.from(text).toString("hex").replace(/../g, "%$&");
    const known = this.model.spaces.find((one) => this.model.rightIn(user, one)) ?? space;
    const name = encodeURIComponent(map);
    return [
      `/v1/spaces/${space.id}/maps/${escape(map)}`,
      `/v1/spaces/${escape(space.id)}/maps/${name}`,
      `/v1/spaces/${space.id.toUpperCase()}/maps/${name}`,
      `/v1/spaces/${space.id.slice(0, 12)}/maps/${name}`,
      `/v1/spaces/${space.name}/maps/${name}`,
      `/v1/spaces/${space.id}/${escape("maps")}/${name}`,
      `/v1/spaces/${space.id}//maps/${name}`,
      `/v1/spaces/${space.id}/maps/x/../${name}`,
      `/v1/spaces/${known.id}/maps/../../${space.id}/maps/${name}`,
      `/v1/spaces/${known.id}%2F..%2F${space.id}/maps/${name}`,
      `//v1/spaces/${space.id}/maps/${name}`,
      `http://localhost/v1/spaces/${space.id}/maps/${name}`,
    ];
  }

  async #read(user, space) {
    const { model } = this;
    const mayRead = model.rightIn(user, space) >= READ;
    const route = `/v1/spaces/${space.id}`;
    for (const map of [...MAPS, FILES]) {
      const { text } = await this.#call(user, mayRead, "GET", `${route}/maps/${encodeURI(map)}`);
      for (const key of KEYS) {
        const { value } = space.values.get(`${map}/${key}`) ?? {};
        if (mayRead && value && map !== FILES) assert(text.includes(value), `no ${value}: ${text}`);
      }
    }
    const files = `/_aether/attachments/${space.name}`;
    await this.#request(user, mayRead, "GET", files);
    const file = space.values.get(`${FILES}/a`);
    const { text } = await this.#request(user, mayRead && Boolean(file), "GET", `${files}/a`);
    if (mayRead && file) assert.equal(text, file.value);
    if (!mayRead) {
      for (const path of this.#some(this.#spellings(user, space, "open"), 0.5)) {
        await this.#call(user, undefined, "GET", path);
      }
      for (const { name } of model.spaces) {
        for (const way of [`../${space.name}/a`, `..%2F..%2F${space.id}%2Fattachments%2Fa`]) {
          await this.#request(user, undefined, "GET", `/_aether/attachments/${name}/${way}`);
        }
      }
    }
    if (!model.isPublic(user)) return;
    for (const map of this.#some(RESERVED, 0.2)) {
      const name = encodeURIComponent(map);
      for (const part of [`maps/${name}`, `maps/${name}/k`, `events/${name}`, `changes/${name}`]) {
        await this.#call(user, false, "GET", `${route}/${part}`);
      }
      await this.#call(user, false, "POST", `${route}/authors`, { map, keys: ["k"] });
      const odd = await this.#call(
        user,
        undefined,
        "GET",
        this.#pick(this.#spellings(user, space, map)),
      );
      assert(odd.status >= 400, `${user.label} reads ${map}: ${odd.text}`);
    }
  }

  /** Puts or deletes a key, in one of the ways that there are. */
  async #write(user, space) {
    const map = this.#pick([...MAPS, ...MAPS, FILES, FILES, this.#pick(RESERVED)]);
    const key = this.#pick(KEYS);
    const isAllowed = this.model.mayChange(user, space, map, key);
    const row = `${map}/${key}`;
    const isRemoval = space.values.has(row) && this.#random() < 0.25;
    const value = isRemoval ? undefined : `${space.secret}${this.#count++}`;
    const method = isRemoval ? "DELETE" : "PUT";
    const batch = isRemoval ? { remove: [key] } : { put: { [key]: value } };
    const plain = `/v1/spaces/${space.id}/maps/${encodeURIComponent(map)}`;
    const spelled = this.#pick([key, `%${key.charCodeAt(0).toString(16)}`]);
    const file = `/_aether/attachments/${space.name}/${spelled}`;
    this.log.push(`${user.label} writes ${space.name} ${row}: ${value}, ${isAllowed}`);
    if (map === FILES) {
      await this.#request(user, isAllowed, method, file, value);
      await this.#call(user, false, "POST", plain, batch);
    } else if (this.#random() < 0.5) {
      await this.#call(user, isAllowed, method, `${plain}/${spelled}`, value);
    } else {
      await this.#call(user, isAllowed, "POST", plain + this.#pick(["", "?receipt=true"]), batch);
    }
    if (isAllowed) {
      if (isRemoval) space.values.delete(row);
      else space.values.set(row, { value, author: user });
      return;
    }
    // Whatever these answer, `checkValues` must find no trace of them.
    for (const path of this.#some(this.#spellings(user, space, map), 0.15)) {
      await this.#call(user, undefined, "POST", path, batch);
      await this.#call(user, undefined, method, `${path}/${key}`, value);
    }
    // With a receipt of now, a replay counts as the latest write.
    const receipt = `${Date.now() + 1}.0.0.0`;
    const replay = { map, receipts: { [key]: receipt }, put: { [key]: value } };
    if (map === FILES)
      await this.#request(user, undefined, method, file, value, { "aether-receipt": receipt });
    else
      await this.#request(user, undefined, "POST", `/_aether/spaces/${space.id}/replays`, replay);
  }

  /** Asks for a space's members, and for the changes that the user may not make. */
  async #manage(user, space) {
    const { model } = this;
    const route = `/_aether/spaces/${space.id}`;
    const right = model.rightIn(user, space);
    await this.#request(user, right >= READ && !model.isPublic(user), "GET", `${route}/members`);
    if (!right) await this.#request(user, false, "POST", `${route}/receipts`, []);
    if (!right || !space.creator) await this.#request(user, false, "POST", `${route}/leave`);
    if (space.creator !== user || right < WRITE) {
      await this.#request(user, false, "PUT", `${route}/name`, { name: "taken" });
      await this.#request(user, false, "DELETE", route);
    }
    if (user.kind !== "owner") {
      await this.#request(user, false, "POST", `${route}/invites`, { role: "writer", guest: "x" });
    }
    if (model.manages(user, space)) return;
    await this.#request(user, false, "POST", `${route}/invites`, { role: "writer" });
    const other = this.#pick(this.users.filter((one) => one.id && one !== user));
    const member = `${route}/members/${encodeURIComponent(other.id)}`;
    await this.#request(user, false, "DELETE", member + this.#pick(["", "?erase=true"]));
  }

  /** Calls routes with bodies that change nothing, so that only a refusal is 403. */
  async #askRoutes(user, routes) {
    const spaces = routes.map(() => this.#pick(this.model.spaces));
    for (const [at, [method, route]] of routes.entries()) {
      const space = spaces[at];
      const names = { space: space.id, service: "v", pipeline: "p", name: "t", app: this.app };
      const document = method === "GET" ? "notes" : "scratch";
      const path = route.replace(/\{(\w+)\}/g, (_, name) => ({ ...names, document })[name] ?? "x");
      const isAllowed = this.model.allows(user, space, method, route);
      // A service that nobody offers is waited for.
      if (isAllowed && /^\/v1\/services|\/wait$/.test(route)) continue;
      const body = route.endsWith("}/authors") ? { map: "open", keys: KEYS } : null;
      const { status, text } = await this.#call(user, undefined, method, path, body);
      const said = `${user.label}: call ${method} ${path} gave ${status} ${text.slice(0, 400)}`;
      assert.equal(status !== 403, isAllowed, said);
    }
  }

  async #checkValues() {
    for (const { id, name, values } of this.model.spaces) {
      const found = {};
      for (const map of MAPS) {
        const { entries } = JSON.parse(await this.#atNode("GET", `spaces/${id}/maps/${map}`));
        for (const { key, value } of entries) found[`${map}/${key}`] = value;
      }
      for (const key of KEYS) {
        const file = await fetch(`${this.node.api}/v1/spaces/${id}/attachments/${key}`);
        const text = await file.text();
        if (file.ok) found[`${FILES}/${key}`] = text;
      }
      const expected = Object.fromEntries([...values].map(([row, { value }]) => [row, value]));
      assert.deepEqual({ name, ...found }, { name, ...expected });
    }
  }
}

async function runSeed(t, node, seed) {
  const history = new History(node, seed);
  t.after(() => history.users.forEach(({ caller }) => caller.close()));
  await history.run().catch((error) => {
    console.error(`${history.log.join("\n")}\nrepeat with AETHER_SEEDS=${seed}`);
    throw error;
  });
}

test("nobody gets more or less than the model allows", { concurrency: true }, async (t) => {
  const seeds = Array.from({ length: LAST - FIRST + 1 }, (_, at) => FIRST + at);
  while (seeds.length) {
    const node = await startNode(t);
    const run = (seed) => t.test(`seed ${seed}`, (t) => runSeed(t, node, seed));
    await Promise.all(seeds.splice(0, SEEDS_PER_NODE).map(run));
    await node.kill();
  }
});
