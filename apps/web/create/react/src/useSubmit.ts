import { useState, type SyntheticEvent } from "react";

/** Runs a form's work. The form is emptied only if that succeeds. */
export function useSubmit(work: (fields: FormData) => Promise<void>) {
  const [error, setError] = useState("");
  const [isBusy, setBusy] = useState(false);
  async function onSubmit(event: SyntheticEvent<HTMLFormElement>) {
    event.preventDefault();
    const form = event.currentTarget;
    setError("");
    setBusy(true);
    try {
      await work(new FormData(form));
      form.reset();
    } catch (error) {
      setError((error as Error).message);
    }
    setBusy(false);
  }
  return { onSubmit, error, isBusy };
}
