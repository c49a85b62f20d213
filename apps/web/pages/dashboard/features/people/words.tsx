// A new person's recovery words, which the node returns only once.

import { useState } from "preact/hooks";

import { Form } from "../../../common/actions.js";
import { Card } from "../../../common/panel.js";

/** Outlives the component, so that a click on the menu doesn't lose the words. */
let unconfirmed: string | undefined;

const askBeforeLeaving = (event: Event) => event.preventDefault();

/** Holds the words in memory, until they are set to nothing. */
export function useNewWords() {
  const [, setVersion] = useState(0);
  const set = (words?: string) => {
    unconfirmed = words;
    if (words) addEventListener("beforeunload", askBeforeLeaving);
    else removeEventListener("beforeunload", askBeforeLeaving);
    setVersion((version) => version + 1);
  };
  return [unconfirmed, set] as const;
}

export const NewWords = ({ words, close }: { words: string; close: () => void }) => (
  <Card title="Recovery words">
    <div class="verdict warn inset" role="alert">
      <div>
        <b>Write these words on paper. They can't be shown again, or changed.</b>
        <div>
          You need them to link or remove a device, and to recover your spaces. Whoever has them can
          read and take over all your private spaces.
        </div>
      </div>
    </div>
    <ol class="words" translate={false}>
      {words.split(" ").map((word) => (
        <li>{word}</li>
      ))}
    </ol>
    <Form submit={close}>
      <label>
        <input type="checkbox" required />I have written them down
      </label>
      <button class="small">Hide the words</button>
    </Form>
  </Card>
);
