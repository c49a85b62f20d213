// People: this node's person, or the ways to get one, and the people whose keeper it is.

import { useState } from "preact/hooks";

import type { Person } from "../../common/openapi.js";
import { useSource } from "../../common/source.js";
import { Kept } from "./people/kept.js";
import { Join, Link } from "./people/linking.js";
import { OwnPerson } from "./people/person.js";
import { Report, type Reported } from "./people/report.js";
import { Create, Recover } from "./people/starting.js";
import { NewWords, useNewWords } from "./people/words.js";

export function People() {
  const person = useSource<Person>("person");
  const kept = useSource<Person[]>("keeper/people");
  const [words, setWords] = useNewWords();
  const [reported, report] = useState<Reported>();
  // The person appears before a recovery ends, and its form must stay to show a failure.
  const [isRecovering, setRecovering] = useState(false);
  const hasNone = person.status === 404;
  const isOnlyKeeper = hasNone && Boolean(kept.value?.length);
  return (
    <>
      <h1>People</h1>
      {words && <NewWords words={words} close={() => setWords(undefined)} />}
      {reported && <Report {...reported} close={() => report(undefined)} />}
      {isOnlyKeeper && <Kept source={kept} />}
      {hasNone ? <Create show={setWords} /> : <OwnPerson source={person} report={report} />}
      {person.value && <Link />}
      {(hasNone || person.value) && <Join hasPerson={!hasNone} />}
      {(hasNone || isRecovering) && <Recover report={report} hold={setRecovering} />}
      {!isOnlyKeeper && <Kept source={kept} />}
    </>
  );
}
