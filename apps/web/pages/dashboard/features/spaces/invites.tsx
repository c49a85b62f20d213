// The invites that this node has made to a space.

import { useState } from "preact/hooks";

import { Form, useAction } from "../../../common/actions.js";
import { post, remove, route } from "../../../common/api.js";
import { RowButton } from "../../../common/confirm.js";
import { Secret } from "../../../common/fields.js";
import { ago } from "../../../common/format.js";
import type { SpaceInvite } from "../../../common/openapi.js";
import { Panel } from "../../../common/panel.js";
import { useSource } from "../../../common/source.js";
import { Table } from "../../../common/table.js";

const HOURS = { "1 hour": 1, "1 day": 24, "7 days": 168, "30 days": 720, "1 year": 8760 };

export function Invites({ id, isOwner }: { id: string; isOwner: boolean }) {
  const path = route`spaces/${id}/invites`;
  const { run, outcome } = useAction();
  const [made, setMade] = useState<SpaceInvite>();
  const invite = ({ role = "", hours = "" }) =>
    run(async () => {
      setMade(await post<SpaceInvite>(path, { role, expires_in_seconds: Number(hours) * 3600 }));
      return "";
    });
  const revoke = (invite: string) =>
    run(async () => {
      await remove(path + route`/${invite}`);
      return "Revoked.";
    });
  return (
    <Panel
      title="Invites of this node"
      about="An invite gives its role to the first who joins with it, while this node is running. A new member reads all history."
      source={useSource<SpaceInvite[]>(path)}
    >
      {(invites) => (
        <>
          <Form submit={invite}>
            <Terms isOwner={isOwner} />
            <button class="small">Make an invite</button>
            {outcome}
          </Form>
          {made?.link && invites.some(({ id }) => id === made.id) && (
            <Secret text={made.link}>
              Send this invite for one {made.role} over a channel that you trust. It isn't shown
              again.
            </Secret>
          )}
          <Table
            rows={invites}
            id={({ id }) => id}
            empty="No invite is open."
            columns={[
              ["Invite", ({ id }) => <code>{id}</code>, "text"],
              ["Role", ({ role }) => role],
              ["Expires", (invite) => <Expiry invite={invite} />],
              [
                "",
                ({ id }) => <RowButton verb="Revoke" of={id} click={() => revoke(id)} />,
                "narrow",
              ],
            ]}
          />
        </>
      )}
    </Panel>
  );
}

function Expiry({ invite: { expires, is_standing } }: { invite: SpaceInvite }) {
  if (is_standing) return <>At a removal (the ticket's invite)</>;
  return <span title={expires}>{ago(Date.parse(expires))}</span>;
}

function Terms({ isOwner }: { isOwner: boolean }) {
  const [hours, setHours] = useState(`${HOURS["7 days"]}`);
  return (
    <>
      <label>
        Role
        <select name="role">
          <option>reader</option>
          <option>writer</option>
          {isOwner && <option>admin</option>}
        </select>
      </label>
      <label>
        Expires in
        <select
          name="hours"
          value={hours}
          onChange={(event) => setHours(event.currentTarget.value)}
        >
          {Object.entries(HOURS).map(([label, value]) => (
            <option value={value}>{label}</option>
          ))}
        </select>
      </label>
    </>
  );
}
