// The caller, and the login that all open tabs of this console share.
//
// The password or token is only in the `sessionStorage` of each tab. A new tab asks the others for it, on a channel that
// only pages of this origin can join. `localStorage` has a random id of the login and no secret. A login is valid only
// while that id exists, so logging out also ends it in tabs that sleep or are restored later.
//
// A login is `{ id, renewals, authorization }`. One from a provider also has `refreshToken`, `renewAt` and `expiresAt`.

/* global BroadcastChannel */

import { store } from "./store.js";

/** A reverse proxy may serve several clusters under one origin. */
const KEY = `klamm.login:${location.pathname}`;
const RENEWALS = `${KEY}:renewals`;
const ENDED = `${KEY}:ended`;
/** The form appears if no tab has answered by then. A later answer still counts. */
const ANSWER_MS = 500;

/** What the node says about the caller. Undefined at first, and null while a login is needed. */
export const session = store(undefined);

/** Counts the changes of ACLs since the page was opened. */
export const aclChanges = store(0);

/** Why a login has ended, for the login page. */
export const ending = store(undefined);

/** Whether `console.read.only` is set. The node then refuses all changes. */
export const readOnly = () => Boolean(session.get()?.read_only);

const isCurrent = (login) => Boolean(login) && login.id === localStorage.getItem(KEY);

export function ownLogin() {
  const login = JSON.parse(sessionStorage.getItem(KEY));
  return isCurrent(login) ? login : undefined;
}

/** The value of the header `Authorization`; undefined without a login. */
export const authorization = () => ownLogin()?.authorization;

export const isSignedOn = () => ownLogin()?.renewAt !== undefined;

export const hasPassword = () => Boolean(authorization()?.startsWith("Basic "));

/** The value of the header `Authorization` for a password. */
export const basic = (user, password) =>
  `Basic ${btoa(String.fromCharCode(...new TextEncoder().encode(`${user}:${password}`)))}`;

export function keepLogin(login) {
  ending.set(undefined);
  const id = crypto.getRandomValues(new Uint32Array(4)).join("-");
  sessionStorage.setItem(KEY, JSON.stringify({ ...login, id, renewals: 0 }));
  localStorage.removeItem(RENEWALS);
  localStorage.setItem(KEY, id);
}

/** Replaces the tokens of `old` in all tabs, unless the user has logged out meanwhile. */
export function keepRenewal(old, tokens) {
  if (!isCurrent(old)) return;
  const login = { ...tokens, id: old.id, renewals: old.renewals + 1 };
  localStorage.setItem(RENEWALS, login.renewals);
  tabs.postMessage(login);
  accept(login);
}

/** Whether another tab has renewed this login, while this one slept or showed another page. */
export const isOutdated = (login) => Number(localStorage.getItem(RENEWALS)) > login.renewals;

let isHeld = false;

/** Keeps the screen although the node rejects the login, until the returned function is called. */
export function holdLogin() {
  isHeld = true;
  return () => (isHeld = false);
}

const WRONG_PASSWORD = "the node no longer accepts your password. It may have been changed, or your user deleted.";

/** For a login that the node has rejected. */
export function dropLogin(reason) {
  if (isHeld) return;
  if (reason && ownLogin()) ending.set(new Error(`You must log in again: ${hasPassword() ? WRONG_PASSWORD : reason}`));
  sessionStorage.removeItem(KEY);
  session.set(null);
}

/** For an expired token that cannot be renewed now. The refresh token stays, so a reload tries again. */
export function suspendLogin(reason) {
  ending.set(new Error(`Your login has expired, and cannot be renewed: ${reason}. Log in, or reload this page later.`));
  session.set(null);
}

function restart() {
  sessionStorage.removeItem(KEY);
  // Nothing that the last user has seen may stay in memory.
  location.reload();
}

/** The refresh token of the login that this tab has ended before its reload. It is returned only once. */
export function takeEndedLogin() {
  const refreshToken = sessionStorage.getItem(ENDED);
  sessionStorage.removeItem(ENDED);
  return refreshToken;
}

/** The reloaded page revokes the login, so that a slow provider does not keep this page open. */
export function logOut() {
  const refreshToken = ownLogin()?.refreshToken;
  if (refreshToken) sessionStorage.setItem(ENDED, refreshToken);
  localStorage.removeItem(KEY);
  restart();
}

/** Changes when this tab gets a login from another one, or new tokens. */
export const received = store(undefined);

const tabs = new BroadcastChannel(KEY);
const arrivals = new EventTarget();

function accept(login) {
  sessionStorage.setItem(KEY, JSON.stringify(login));
  received.set(`${login.id}:${login.renewals}`);
  arrivals.dispatchEvent(new Event("login"));
}

tabs.onmessage = ({ data }) => {
  const own = ownLogin();
  if (data === "ask") {
    if (own && !isOutdated(own)) tabs.postMessage(own);
  } else if (isCurrent(data) && (!own || data.renewals > own.renewals)) {
    accept(data);
  }
};

/** Calls `listener` once, when a login arrives. `signal` removes it. */
export const onLogin = (listener, signal) => arrivals.addEventListener("login", listener, { once: true, signal });

/** Resolves when another tab has passed on its login, or none has answered. */
export function askOtherTabs() {
  return new Promise((resolve) => {
    onLogin(resolve, AbortSignal.timeout(ANSWER_MS));
    setTimeout(resolve, ANSWER_MS);
    tabs.postMessage("ask");
  });
}

if (!ownLogin()) sessionStorage.removeItem(KEY);

/** Resolves when this tab knows whether it has a login. */
export const askedOtherTabs = ownLogin() || localStorage.getItem(KEY) === null ? Promise.resolve() : askOtherTabs();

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
