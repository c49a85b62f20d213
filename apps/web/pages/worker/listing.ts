// The list of a version's files.

/** What is stored of a version in advance. A larger app's other files are stored when used. */
const MAX_BYTES = 64 << 20;
const MAX_FILES = 2000;

export interface AppFile {
  path: string;
  hash: string;
  size: number;
}

/** The answer of `/_aether/files`. */
export interface Listing {
  version: string;
  is_draft: boolean;
  files: AppFile[];
}

/** Returns the files that must be stored before a version opens offline: code, then the smallest. */
export function essentials({ files }: Listing): AppFile[] {
  const rank = ({ path }: AppFile) =>
    [/^\/index\.html$/, /\.(m?js|css|wasm)$/, /\.html$/, /^/].findIndex((kind) => kind.test(path));
  const chosen: AppFile[] = [];
  let room = MAX_BYTES;
  for (const file of [...files].sort((a, b) => rank(a) - rank(b) || a.size - b.size)) {
    if (file.size > room || chosen.length === MAX_FILES) continue;
    chosen.push(file);
    room -= file.size;
  }
  return chosen;
}

export function findFile({ files }: Listing, path: string): AppFile | undefined {
  const name = path.endsWith("/") ? `${path}index.html` : path;
  return files.find((file) => file.path === name);
}

/** Returns the file that the node answers with when a page is opened. */
export function findPage(listing: Listing, path: string): AppFile | undefined {
  return findFile(listing, path) ?? findFile(listing, `${path}.html`) ?? findFile(listing, "/");
}
