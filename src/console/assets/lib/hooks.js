// Loading data, running actions, and keyboard shortcuts.

import { useDraft } from "./draft.js";
import { useEffect, useRef, useState } from "./html.js";
import { NO_ANSWER } from "./http.js";
import { markOutdated } from "./outdated.js";
import { aclChanges } from "./session.js";

/** Waits for a time, and then until the page is visible. A hidden page costs the node nothing. */
export async function pause(ms) {
  await new Promise((resolve) => setTimeout(resolve, ms));
  while (document.hidden) {
    await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
  }
}

/**
 * Calls `load(signal)` when `inputs` or the ACLs change, and again after pauses of `every` milliseconds. After a passing
 * error it keeps the last data, and the frame marks that as old.
 */
export function useLoad(load, inputs, every) {
  const id = JSON.stringify(inputs);
  const [state, setState] = useState({});
  const [round, setRound] = useState(0);
  useEffect(() => {
    const control = new AbortController();
    const { signal } = control;
    (async () => {
      while (!signal.aborted) {
        const began = Date.now();
        const result = await (async () => ({ data: await load(signal), at: Date.now() }))().catch((error) => ({
          error,
        }));
        if (signal.aborted) return;
        const isPassing = result.error && ![403, 404].includes(result.error.status);
        setState((old) => ({ ...(isPassing && old.id === id && old), id, ...result }));
        if (!every || result.error?.status === 403) return;
        // Expensive calls are repeated less often.
        await pause(result.error ? every : Math.max(every, 10 * Math.min(Date.now() - began, 3000)));
      }
    })();
    return () => control.abort();
  }, [id, round, aclChanges.use()]);
  const { data, at, error } = state.id === id ? state : {};
  const reload = () => setRound((last) => last + 1);
  useEffect(() => (error && at ? markOutdated({ since: at, error, reload }) : undefined), [error, at]);
  return { data, error, reload };
}

/** `run(work)` sets `busy` until the work is done, and keeps its error. It ignores further calls meanwhile. */
export function useAction() {
  const [state, setState] = useState({});
  // The state changes only when the component is drawn again.
  const isRunning = useRef(false);
  async function run(work) {
    if (isRunning.current) return;
    isRunning.current = true;
    setState({ busy: true });
    try {
      await work();
      setState({});
    } catch (error) {
      const doubt = "It is unknown whether the request was carried out.";
      setState({ error: error.code === NO_ANSWER ? new Error(`${error.message} ${doubt}`) : error });
    } finally {
      isRunning.current = false;
    }
  }
  return { ...state, run };
}

/** The values of a form. `bind(name)` returns the properties for an input. With a `draft` name, they outlast a login. */
export function useForm(initial, draft) {
  const [values, setValues] = useDraft(initial, draft);
  const set = (changes) => setValues((old) => ({ ...old, ...changes }));
  const bind = (name) => ({ value: values[name] ?? "", onInput: (event) => set({ [name]: event.target.value }) });
  return { values, set, bind };
}

/** A handler for `onSubmit`. */
export const submitting = (handler) => (event) => {
  event.preventDefault();
  handler();
};

export const isTyping = (event) => event.target.matches?.("input:not([type=checkbox]), textarea, select");

export const isShortcut = (event) =>
  !(
    event.defaultPrevented ||
    event.ctrlKey ||
    event.metaKey ||
    event.altKey ||
    isTyping(event) ||
    document.querySelector("dialog[open]")
  );

/** Handlers by the name of their key. They do not run while the user types, or in a dialog. */
export function useKeys(handlers) {
  const latest = useRef();
  latest.current = handlers;
  useEffect(() => {
    const listener = (event) => {
      if (!Object.hasOwn(latest.current, event.key) || !isShortcut(event)) return;
      event.preventDefault();
      latest.current[event.key]();
    };
    addEventListener("keydown", listener);
    return () => removeEventListener("keydown", listener);
  }, []);
}
