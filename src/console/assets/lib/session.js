// The caller, and the login that all open tabs of this console share.
//
// The password or token is only in the `sessionStorage` of each tab. A new tab asks the others for it, on a channel that
// only pages of this origin can join. `localStorage` has a random id of the login and no secret. A login is valid only
// while that id exists, so logging out also ends it in tabs that sleep or are restored later.

/* global BroadcastChannel */

import { store } from "./store.js";

/** A reverse proxy may serve several clusters under one origin. */
const KEY = `klamm.login:${location.pathname}`;
/** The form appears if no tab has answered by then. A later answer still counts. */
const ANSWER_MS = 500;

/** What the node says about the caller. Undefined at first, and null while a login is needed. */
export const session = store(undefined);

/** Whether `console.read.only` is set. The node then refuses all changes. */
export const readOnly = () => Boolean(session.get()?.read_only);

const isCurrent = (login) => Boolean(login) && login.id === localStorage.getItem(KEY);

function ownLogin() {
  const login = JSON.parse(sessionStorage.getItem(KEY));
  return isCurrent(login) ? login : undefined;
}

/** The value of the header `Authorization`; undefined without a login. */
export const authorization = () => ownLogin()?.authorization;

export function keepLogin(authorization) {
  const id = crypto.getRandomValues(new Uint32Array(4)).join("-");
  sessionStorage.setItem(KEY, JSON.stringify({ id, authorization }));
  localStorage.setItem(KEY, id);
}

/** For a login that the node has rejected. */
export function dropLogin() {
  sessionStorage.removeItem(KEY);
  session.set(null);
}

function restart() {
  sessionStorage.removeItem(KEY);
  // Nothing that the last user has seen may stay in memory.
  location.reload();
}

export function logOut() {
  localStorage.removeItem(KEY);
  restart();
}

/** The id of the last login that another tab has passed on. */
export const received = store(undefined);

const tabs = new BroadcastChannel(KEY);

/** Resolves when this tab knows whether it has a login. */
export const askedOtherTabs = new Promise((resolve) => {
  tabs.onmessage = ({ data }) => {
    if (data === "ask") {
      if (ownLogin()) tabs.postMessage(ownLogin());
    } else if (!ownLogin() && isCurrent(data)) {
      sessionStorage.setItem(KEY, JSON.stringify(data));
      received.set(data.id);
      resolve();
    }
  };
  if (ownLogin()) return resolve();
  sessionStorage.removeItem(KEY);
  if (localStorage.getItem(KEY) === null) return resolve();
  tabs.postMessage("ask");
  setTimeout(resolve, ANSWER_MS);
});

function restartIfEnded() {
  const login = JSON.parse(sessionStorage.getItem(KEY));
  if (login && !isCurrent(login)) restart();
}

// Another tab has logged in or out.
addEventListener("storage", ({ key, newValue }) => {
  if (key === KEY && newValue && !ownLogin()) restart();
  else restartIfEnded();
});
// The Back button can show a page that has missed such events.
addEventListener("pageshow", restartIfEnded);
