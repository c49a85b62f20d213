// What surrounds every page.

import { Form } from "./actions.js";
import { setToken } from "./api.js";

/** Returns the parts of the address after `#/`, or none if it is malformed. */
export function readHash(fallback = "") {
  try {
    return (location.hash.replace(/^#\/?/, "") || fallback).split("/").map(decodeURIComponent);
  } catch {
    return [];
  }
}

export const Brand = ({ name = "Aether" }) => (
  <a class="brand" href="#/">
    <svg viewBox="0 0 32 32" aria-hidden="true">
      <path d="M16 3 29 27H3z" />
      <circle cx="16" cy="19" r="3" />
    </svg>
    {name}
  </a>
);

export function AskForToken({ detail, retry }: { detail?: string; retry: () => void }) {
  const submit = ({ token = "" }) => {
    setToken(token.trim());
    retry();
  };
  return (
    <>
      <h1>API token required</h1>
      <p class="soft whole">{detail}</p>
      <Form submit={submit}>
        <input
          name="token"
          type="password"
          aria-label="Token"
          placeholder="Token"
          pattern="[ -~]+"
          required
        />
        <button class="small">Open</button>
      </Form>
    </>
  );
}
