// Any writer of a space chooses a file's content and media type, so neither may run as the app. These
// are the rules of apps/node/spaces/src/attachments/routes/content.rs, for what the browser holds.

export const BYTES = "application/octet-stream";
const MEDIA_TYPE = /^([\w!#$&^.+-]+\/[\w!#$&^.+-]+) *(;[ -~]*)?$/;

/** Returns the `Content-Type` and `Content-Disposition` under which a media type is harmless. */
export function presentation(mediaType: string): [type: string, disposition: string] {
  const essence = MEDIA_TYPE.exec(mediaType)?.[1]?.toLowerCase() ?? "";
  // After a comma, a browser would read a second media type.
  const type = mediaType.includes(",") ? essence : mediaType;
  // An `<img>` shows an SVG without running its scripts.
  const isDownload = /^(image\/svg\+xml|application\/pdf|text\/csv|font\/.*)$/.test(essence);
  if (isDownload) return [type, "attachment"];
  const isInline = /^((image|audio|video)\/.*|text\/plain|application\/json)$/.test(essence);
  return isInline && !essence.includes("xml") ? [type, "inline"] : [BYTES, "attachment"];
}

/** Returns content that is harmless as a `blob:` URL, which has the app's origin and no sandbox. */
export function harmless(content: Blob): Blob {
  const [type] = presentation(content.type);
  return content.slice(0, content.size, type.includes("xml") ? BYTES : type);
}

/** Answers with a stored file as the node would. */
export function present(content: Blob, range?: string | null): Response {
  const [type, disposition] = presentation(content.type);
  const headers = new Headers({
    "content-type": type,
    "content-disposition": disposition,
    "content-security-policy": "sandbox; default-src 'none'",
    "cross-origin-resource-policy": "same-origin",
    "x-content-type-options": "nosniff",
    "cache-control": "private, no-cache",
  });
  return withRange(content, headers, range);
}

/** Answers with content, or with one range of it. Any other `Range` is ignored, as HTTP allows. */
export function withRange(content: Blob, headers: Headers, range?: string | null): Response {
  const { size } = content;
  const [, first, last] = /^bytes=(\d*)-(\d*)$/.exec(range ?? "") ?? [];
  const answer = (status: number, body: Blob, part?: string) => {
    headers.set("accept-ranges", "bytes");
    headers.set("content-length", `${body.size}`);
    if (part) headers.set("content-range", `bytes ${part}/${size}`);
    return new Response(body, { status, headers });
  };
  if (!first && !last) return answer(200, content);
  const start = first ? Number(first) : Math.max(size - Number(last), 0);
  const end = first && last ? Math.min(Number(last) + 1, size) : size;
  if (start >= end) return answer(416, new Blob([]), "*");
  return answer(206, content.slice(start, end), `${start}-${end - 1}`);
}
