// The sign-in page: a form for an access token, and single sign-on if the cluster offers it.

import { onSubmit } from "../actions/action.js";
import { get, logIn, signIn } from "../api.js";
import { failure, field, h } from "../dom.js";
import { withCode } from "../values/words.js";
import { LIMITS, textInput } from "./inputs.js";

const ATTEMPT = "carnax-sign-in";
const redirect_uri = location.origin + location.pathname;

/**
 * Shows the forms, and why the last sign-in has ended or failed. Calls `done` when a token is accepted.
 * @param {{ main: HTMLElement, problem: Error | null, signal: AbortSignal, done: () => void }} page
 */
export async function signInPage({ main, problem, signal, done }) {
  const input = textInput(LIMITS.token, { type: "password", required: true });
  const hint = "Create a token with `carnax token create`. It is kept only until you close this tab.";
  const submit = h("button", { class: "main" }, "Sign in");
  const form = h("form", { class: "card narrow", autocomplete: "off" }, field("Access token", input, withCode(hint)), submit);
  onSubmit(form, async () => {
    const text = input.value.trim();
    if (!/^[\x21-\x7e]+$/.test(text)) throw new Error("invalid token: expected carnax_ID_SECRET");
    signIn(text);
    await get(["topics"], { limit: 1 }, undefined);
    done();
  });
  main.append(h("h1", null, "Sign in"), h("div", { class: "narrow" }, problem && failure(problem)), form);
  input.focus();
  // If the provider is unavailable, its button says so.
  const isOffered = await begin(signal).then(Boolean, (error) => error.status === 503);
  if (!isOffered || signal.aborted) return;
  const button = h("button", { class: "main", id: "single-sign-on" }, "Continue with single sign-on");
  const provider = h("form", { class: "card narrow" }, button);
  onSubmit(provider, async () => {
    const attempt = await begin(signal);
    sessionStorage.setItem(ATTEMPT, JSON.stringify({ ...attempt, page: location.hash }));
    location.assign(attempt.url);
  });
  form.before(provider);
  submit.classList.remove("main");
  if (input.value === "") button.focus();
}

/** @param {AbortSignal} signal */
async function begin(signal) {
  return (await get(["login"], { redirect_uri }, signal)).sign_in;
}

/** If the browser has returned from the provider, completes the sign-in and restores the address from before it. */
export async function completeSignIn() {
  const query = new URLSearchParams(location.search);
  if (!query.has("state")) return;
  const { state, nonce, code_verifier, page } = JSON.parse(sessionStorage.getItem(ATTEMPT) ?? "{}");
  sessionStorage.removeItem(ATTEMPT);
  history.replaceState(null, "", redirect_uri + (page ?? ""));
  if (query.get("state") !== state) throw new Error("this sign-in was not started in this tab: try again");
  if (!query.has("code")) throw new Error(`sign-in refused by the provider: ${query.get("error_description") ?? query.get("error")}`);
  await logIn({ code: query.get("code"), nonce, code_verifier, redirect_uri });
}
