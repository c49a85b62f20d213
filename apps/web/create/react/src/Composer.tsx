import { addEntry } from "./journal";
import { useSubmit } from "./useSubmit";

export function Composer() {
  const { onSubmit, error, isBusy } = useSubmit((fields) => {
    const picture = fields.get("picture") as File;
    return addEntry(fields.get("text") as string, picture.size ? picture : undefined);
  });
  return (
    <form className="card" onSubmit={onSubmit}>
      <textarea
        name="text"
        aria-label="New entry"
        placeholder="What happened today?"
        rows={3}
        readOnly={isBusy}
        required
      />
      <div className="row">
        <input name="picture" aria-label="Picture" type="file" accept="image/*" />
        <button className="primary" disabled={isBusy}>
          Post
        </button>
      </div>
      {error && <p role="alert">{error}</p>}
    </form>
  );
}
