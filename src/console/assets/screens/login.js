// The button for a single sign-on, and the form for a password or a token.

import { logIn } from "../lib/api.js";
import { submitting, useAction, useForm, useLoad } from "../lib/hooks.js";
import { html, useEffect } from "../lib/html.js";
import { basic, ending } from "../lib/session.js";
import { goToProvider, offered } from "../lib/sign-on.js";
import { Button, Field, Segments } from "../ui/controls.js";
import { Failure } from "../ui/states.js";

function authorization({ kind, user = "", password = "", token = "" }) {
  if (kind === "password") return basic(user, password);
  if (!/^[!-~]+$/.test(token.trim())) throw new Error("A token has only ASCII characters, and no spaces.");
  return `Bearer ${token.trim()}`;
}

function SignOn({ signedOn }) {
  const redirectUrl = useLoad(offered, []).data;
  const failed = useLoad(() => signedOn, []).data;
  const ended = ending.use();
  const { busy, error, run } = useAction();
  return html`${redirectUrl && html`<${Button} kind="primary" busy=${busy} onClick=${() => run(() => goToProvider(redirectUrl))}>Log in with your company account<//>`}
    <${Failure} error=${error ?? (busy ? undefined : (failed ?? ended))} />`;
}

export function Login({ signedOn }) {
  const { values, set, bind } = useForm({ kind: "password" });
  const { busy, error, run } = useAction();
  useEffect(() => {
    document.title = "Log in · klamm";
    document.querySelector("input").focus();
  }, [values.kind]);
  const isExposed = location.protocol === "http:" && !isSecureContext;
  return html`<main class="alone">
    <form class="card stack padded login" onSubmit=${submitting(() => run(() => logIn({ authorization: authorization(values) })))}>
      <span class="brand"><img src="console/assets/icon.svg" alt="" />klamm</span>
      <div><h1>Log in</h1><p class="muted">Use the same account as your Kafka clients.</p></div>
      <${SignOn} signedOn=${signedOn} />
      <${Segments} label="Kind of login" options=${[
        ["password", "Password"],
        ["token", "Token"],
      ]} value=${values.kind} onChange=${(kind) => set({ kind })} />
      ${
        values.kind === "password"
          ? html`<${Field} label="User" required autocomplete="username" ...${bind("user")} />
            <${Field} label="Password" required type="password" autocomplete="current-password" ...${bind("password")} />`
          : html`<${Field} label="Token" required type="password" hint="A token for OAUTHBEARER, from your identity provider." ...${bind("token")} />`
      }
      <${Failure} error=${error} />
      <${Button} type="submit" kind="primary" busy=${busy}>Log in<//>
      ${isExposed && html`<p class="hint">This connection has no TLS, so others on the network can read your login.</p>`}
    </form>
  </main>`;
}
