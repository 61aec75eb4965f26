// Logs in at the company's identity provider, and renews that login. The node talks to the provider for this page.

import { send } from "./http.js";
import {
  askOtherTabs,
  dropLogin,
  ending,
  isOutdated,
  keepRenewal,
  onLogin,
  ownLogin,
  suspendLogin,
  takeEndedLogin,
} from "./session.js";

const PENDING = `klamm.sign-on:${location.pathname}`;
/** After a failed renewal, the valid token is used for this long without another attempt. */
const PAUSE_MS = 5000;
/** A tab keeps the lock of a spent refresh token until all others surely have the new one. */
const SPENT_MS = 60_000;

async function call(step) {
  // The user may close the tab right after logging out.
  const keepalive = step?.step === "log_out";
  const response = await send("console/api/sign-on", { body: step, keepalive });
  return JSON.parse((await response.text()) || "{}");
}

function loginOf({ id_token, refresh_token, lifetime_ms }) {
  const now = Date.now();
  return {
    authorization: `Bearer ${id_token}`,
    refreshToken: refresh_token,
    renewAt: now + lifetime_ms / 2,
    expiresAt: now + lifetime_ms * 0.9,
  };
}

/** The address to which the provider sends the browser back; null if the node has no sign-on. */
export const offered = async () => (await call()).redirect_url;

/** Only a click starts this. An automatic start could go round in circles. */
export async function goToProvider(redirectUrl) {
  const here = location.origin + location.pathname;
  if (new URL(redirectUrl).href !== here) {
    throw new Error(
      `This page is ${here}, but console.oidc.redirect.url is ${redirectUrl}. Open that address, or correct the config.`,
    );
  }
  const { url, ...secrets } = await call({ step: "start_browser" });
  sessionStorage.setItem(PENDING, JSON.stringify({ ...secrets, view: location.hash }));
  location.assign(url);
}

/** Takes the provider's answer out of the address, and restores the view. */
function takeAnswer() {
  const answer = Object.fromEntries(new URLSearchParams(location.search));
  if (!answer.code && !answer.error) return undefined;
  const stored = JSON.parse(sessionStorage.getItem(PENDING));
  const pending = stored && stored.state === answer.state ? stored : undefined;
  if (pending) sessionStorage.removeItem(PENDING);
  history.replaceState(null, "", location.pathname + (pending?.view ?? ""));
  dispatchEvent(new Event("hashchange"));
  return { answer, pending };
}

const returned = takeAnswer();

const ended = takeEndedLogin();
if (ended) {
  call({ step: "log_out", refresh_token: ended }).catch(({ message }) =>
    ending.set(new Error(`You are logged out here, but the provider has not revoked the login: ${message}`)),
  );
}

/** The login with which the provider has sent the browser back; undefined if the page was opened otherwise. */
export async function redeem() {
  if (!returned) return undefined;
  const { answer, pending } = returned;
  if (!pending) throw new Error("This sign-on did not begin in this tab. Try again.");
  if (answer.error) {
    const advice = answer.error === "invalid_scope" ? " Check console.oidc.scopes." : "";
    throw new Error(`The provider answers ${answer.error_description ?? answer.error}.${advice}`);
  }
  return loginOf(await call({ step: "redeem", code: answer.code, verifier: pending.verifier, nonce: pending.nonce }));
}

/** Runs with the lock of this refresh token. Returns whether it was spent. */
async function spend(old) {
  if (isOutdated(old)) {
    await askOtherTabs();
    if (ownLogin()?.renewals === old.renewals) dropLogin();
    return false;
  }
  if (ownLogin()?.renewals !== old.renewals) return false;
  const answer = await call({ step: "renew", refresh_token: old.refreshToken });
  // Without a usable ID token, the new refresh token must still replace the spent one.
  const deferred = {
    ...old,
    refreshToken: answer.refresh_token,
    failure: answer.reason,
    retryAt: Date.now() + PAUSE_MS,
  };
  keepRenewal(old, answer.outcome === "deferred" ? deferred : loginOf(answer));
  return true;
}

/** A provider ends the session if two tabs use one refresh token. So one tab renews, and the others wait for its result. */
function renewInOneTab(old) {
  const waiting = new AbortController();
  return new Promise((resolve, reject) => {
    onLogin(resolve, waiting.signal);
    // This tab may have missed the result, for example while it was loading.
    askOtherTabs();
    const holding = async () => {
      if (await spend(old)) await new Promise((release) => setTimeout(release, SPENT_MS));
    };
    navigator.locks
      .request(`klamm.renewal:${old.id}:${old.renewals}`, { signal: waiting.signal }, holding)
      .then(resolve, reject);
  }).finally(() => waiting.abort());
}

let renewing;
let pausedUntil = 0;

/** Fails with the status 401 if the session at the provider has ended. */
async function renew() {
  const login = ownLogin();
  if (!(Date.now() < login.retryAt)) await (renewing ??= renewInOneTab(login).finally(() => (renewing = undefined)));
  if (ownLogin()?.failure) throw Object.assign(new Error(ownLogin().failure), { status: 502 });
}

/** For a token that no longer works. If the provider does not renew it, the login page appears. */
export function renewExpired() {
  return renew().catch((error) => {
    if (error.status && error.status !== 401 && ownLogin()?.refreshToken) suspendLogin(error.message);
    throw error;
  });
}

/** Resolves when a call can use the login. While the token is valid, no call waits for the provider. */
export async function renewIfDue() {
  const [login, now] = [ownLogin(), Date.now()];
  if (!login?.refreshToken || now < login.renewAt) return;
  if (now >= login.expiresAt) await renewExpired();
  else if (now >= pausedUntil) renew().catch(() => (pausedUntil = Date.now() + PAUSE_MS));
}
