export { generateAutomergeUrl, parseAutomergeUrl } from "@automerge/automerge-repo";

export { SpaceRepo as Repo } from "../../dist/documents.js";
