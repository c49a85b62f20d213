/** Ends a watch. */
export type Stop = () => void;

/** A value that changes. `get` and `subscribe` are what React's `useSyncExternalStore` takes. */
export interface Live<T> {
  /** Returns the latest value. It is kept up to date only while something subscribes. */
  get(this: void): T;
  /** Calls a function after each change. */
  subscribe(this: void, listener: () => void): Stop;
  /** Calls a function with the value now, and after each change. */
  watch(this: void, listener: (value: T) => void): Stop;
}

/** Returns a live value and its setter. `start` runs from the first subscriber to the last. */
export function live<T>(value: T, start?: () => Stop): [Live<T>, (value: T) => void] {
  const listeners = new Set<() => void>();
  let stop: Stop | undefined;
  const subscribe = (listener: () => void): Stop => {
    // An error in the app's code must not break the caller, so it becomes a rejection.
    const guarded = async () => listener();
    if (listeners.add(guarded).size === 1) stop = start?.();
    return () => {
      if (listeners.delete(guarded) && listeners.size === 0) stop?.();
    };
  };
  const watch = (listener: (value: T) => void): Stop => {
    listener(value);
    return subscribe(() => listener(value));
  };
  const set = (next: T): void => {
    value = next;
    for (const listener of [...listeners]) if (listeners.has(listener)) listener();
  };
  return [{ get: () => value, subscribe, watch }, set];
}

/** Waits until a live value passes a test, and returns it. */
export function until<T>(source: Live<T>, test: (value: T) => unknown): Promise<T> {
  return new Promise((resolve) => {
    const check = () => {
      if (!test(source.get())) return;
      resolve(source.get());
      queueMicrotask(() => stop());
    };
    const stop = source.subscribe(check);
    check();
  });
}

/** Returns a stop that ends several watches. */
export function stopAll(stops: Stop[]): Stop {
  return () => stops.forEach((stop) => stop());
}

/** Returns a small value that is computed from others. It changes only when its JSON does. */
export function derive<T>(sources: Live<unknown>[], compute: () => T): Live<T> {
  let value = compute();
  const get = (): T => {
    const next = compute();
    if (JSON.stringify(next) !== JSON.stringify(value)) value = next;
    return value;
  };
  const [changes, notify] = live(null, (): Stop => {
    let announced = get();
    const check = () => {
      if (get() === announced) return;
      announced = value;
      notify(null);
    };
    return stopAll(sources.map((source) => source.subscribe(check)));
  });
  return viewOf(changes, get);
}

/** Returns a live value that changes with another, and is read by `get`. */
export function viewOf<T>(changes: Live<unknown>, get: () => T): Live<T> {
  return {
    get,
    subscribe: changes.subscribe,
    watch: (listener) => changes.watch(() => listener(get())),
  };
}

/** Waits until a test holds. It is repeated whenever one of the sources changes. */
export async function when(sources: Live<unknown>[], test: () => unknown): Promise<void> {
  const [changes, notify] = live(null, (): Stop =>
    stopAll(sources.map((source) => source.subscribe(() => notify(null)))),
  );
  await until(changes, test);
}
