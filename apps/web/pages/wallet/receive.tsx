// An account's address, to copy or to scan.

import { encode } from "uqr";

import { Command } from "../common/actions.js";
import type { Account } from "./keys.js";
import { type Back, button, note, show, title } from "./parts.js";

/** The margin that scanners need, in squares. */
const QUIET_ZONE = 4;

function QrCode({ text }: { text: string }) {
  const { data, size } = encode(text, { ecc: "M", border: QUIET_ZONE });
  const squares = data.flatMap((row, y) =>
    row.map((isDark, x) => (isDark ? `M${x} ${y}h1v1h-1z` : "")),
  );
  return (
    <svg
      class="qr"
      viewBox={`0 0 ${size} ${size}`}
      role="img"
      aria-label="The address as a QR code"
    >
      <path d={squares.join("")} />
    </svg>
  );
}

export function showReceive({ name, address }: Account, back: Back): void {
  show(
    title("Receive"),
    note(`Give this address to whoever pays ${name}. It is the same on every ledger.`),
    <QrCode text={address} />,
    <p>
      <Command text={address} />
    </p>,
    button("Back", back),
  );
}
