// Signing in, and who is signed in.
import {call, connect, load, setToken, token} from '../core/api.js';
import {h} from '../core/dom.js';
import {goLive} from '../core/live.js';
import {go, link, root, segments, withQuery} from '../core/router.js';
import {change, state, toast} from '../core/store.js';
import {createToken} from '../parts/admin.js';
import {actionButton, closeDialog, openDialog} from '../parts/dialog.js';
import {verdictList} from '../parts/verdicts.js';
import {button, checkbox, command, facts, field, heading, notice, section, table, tag, when} from '../parts/widgets.js';

const form = {secret: '', lasts: false, error: null, isCompleting: false};

/** Stores a one-time secret until there is a leader to exchange it, such as after `nomadd init` for three servers. */
const LINK = 'nomadd.link';

/** Anybody can send a link to a token of their own, and could then read what is written with that token. */
function offerToken(secret) {
  function replace() {
    setToken(secret);
    // Loading the page again forgets all that the former token has seen.
    location.reload();
  }
  openDialog('Replace your token?', () => h('form',
    h('p', 'This browser already has another token. Use the one from the link only if you know who made the link.'),
    h('footer',
      h('button.button', {type: 'button', onclick: closeDialog, autofocus: true}, 'Keep my token'),
      h('button.button.danger', {type: 'button', onclick: replace}, 'Replace it'))));
}

async function exchange() {
  try {
    const body = {OneTimeSecretID: sessionStorage.getItem(LINK)};
    const secret = (await call('acl/token/onetime/exchange', {method: 'POST', body, secret: ''})).Token.SecretID;
    if (!token()) setToken(secret);
    else if (token() !== secret) offerToken(secret);
  } catch (error) {
    if (!error.status || /leader|server/i.test(error.message)) return setTimeout(exchange, 1000);
    form.error = `This link does not sign you in (${error.message}). A link works once, and not for long.`;
  }
  sessionStorage.removeItem(LINK);
  goLive();
}

/** Exchanges a one-time link's secret for a token, after removing the secret from the URL and the history. */
export function useOneTimeLink() {
  const {ott, ...rest} = Object.fromEntries(new URLSearchParams(location.search));
  if (ott) {
    sessionStorage.setItem(LINK, ott);
    history.replaceState(null, '', withQuery(location.pathname, rest));
  }
  if (sessionStorage.getItem(LINK)) exchange();
}

/** The login by OIDC that this tab has begun. A reply to any other would sign the user in as whoever made its link. */
const ATTEMPT = 'nomadd.oidc';
/** The address that Nomad's web UI uses too, so that providers and auth methods need no change. */
const CALLBACK = new URL('settings/tokens', root);

async function visitProvider(AuthMethodName) {
  const ClientNonce = crypto.getRandomValues(new Uint32Array(5)).join('-');
  const body = {AuthMethodName, ClientNonce, RedirectURI: CALLBACK.href};
  try {
    const url = new URL((await call('acl/oidc/auth-url', {method: 'POST', body, secret: ''})).AuthURL);
    if (!/^https?:$/.test(url.protocol)) throw new Error('The address of the provider is not a web page.');
    body.State = url.searchParams.get('state');
    sessionStorage.setItem(ATTEMPT, JSON.stringify({body, lasts: form.lasts, page: location.href}));
    location.assign(url);
  } catch (error) {
    change(form, {error: error.message});
  }
}

/** Waits out an election. Other failures are final, because the provider takes a code only once. */
async function redeem(body, lasts, until = Date.now() + 30000) {
  try {
    setToken((await call('acl/oidc/complete-auth', {method: 'POST', body, secret: ''})).SecretID, lasts);
  } catch (error) {
    const isPassing = !error.status || /No cluster leader|dial tcp/.test(error.message);
    if (isPassing && Date.now() < until) return setTimeout(redeem, 1000, body, lasts, until);
    return change(form, {isCompleting: false, error: `The login has failed: ${error.message}`});
  }
  if (segments()[0] === 'settings') history.replaceState(null, '', root);
  // Loading the page again forgets all that a former token has seen.
  location.reload();
}

/** Completes a login when the provider has sent the browser back, and returns to the page where it began. */
export function useProviderReply() {
  const reply = Object.fromEntries(new URLSearchParams(location.search));
  if (location.pathname !== CALLBACK.pathname || !reply.code && !reply.error) return;
  const attempt = JSON.parse(sessionStorage.getItem(ATTEMPT));
  sessionStorage.removeItem(ATTEMPT);
  // Some providers leave the state out of a refusal.
  const isOwn = attempt && (reply.state === attempt.body.State || reply.error && !reply.state);
  history.replaceState(null, '', isOwn ? attempt.page : CALLBACK);
  if (!isOwn) {
    form.error = 'This login was not begun in this tab. Sign in again.';
  } else if (reply.error) {
    const reason = [reply.error, reply.error_description].filter(Boolean).join(': ');
    form.error = `The provider has refused the login: ${reason}`;
  } else {
    form.isCompleting = true;
    redeem({...attempt.body, Code: reply.code, Iss: reply.iss}, attempt.lasts);
  }
}

/** A button for each OIDC auth method, the default one first. */
function providerButtons() {
  const {agent, overview} = state;
  if (agent && agent.Access !== 'acl' || overview && overview.Cluster.State !== 'ready') return [];
  const methods = load('acl/auth-methods', '', path => call(path, {secret: ''})).data ?? [];
  return methods.filter(({Type}) => Type === 'OIDC').sort((a, b) => b.Default - a.Default).map(({Name}) =>
    h('button.button.primary', {key: Name, type: 'button', onclick: () => visitProvider(Name)},
      `Sign in with ${Name}`));
}

/** Without ACLs anybody may read, so only the socket's `hello` shows whether a secret is the operator token. */
const checkOperator = secret => new Promise((resolve, reject) => {
  const socket = connect('overview/live', {}, {
    secret, onclose: () => reject(new Error('The agent does not answer.')),
    onmessage({IsOperator}) {
      socket.close();
      if (IsOperator) resolve();
      else reject(new Error('This is not the operator token.'));
    },
  });
});

async function submit(event) {
  event.preventDefault();
  const secret = form.secret.trim();
  try {
    if (!/^[ -~]+$/.test(secret)) throw new Error('A token has only letters, digits and punctuation.');
    await (state.agent?.Access === 'operator_token' ? checkOperator(secret) : call('overview', {secret}));
  } catch (error) {
    return change(form, {error: error.status === 403 ? 'This token is unknown, or has expired.' : error.message});
  }
  setToken(secret, form.lasts);
  Object.assign(form, {secret: '', error: null});
  state.overview = null;
  goLive();
  if (segments()[0] === 'settings') go(link());
  toast('The token is set.');
}

function signOut() {
  setToken('');
  // Reloading discards all data that was read with the token.
  location.assign(root);
}

const tokenForm = (autofocus, providers = providerButtons()) => h('form.card.form', {onsubmit: submit},
  providers,
  field(state.agent?.Access === 'operator_token' ? 'Operator token' : 'Token (its secret ID)', form, 'secret',
    {type: 'password', required: true, autofocus}),
  checkbox('Stay signed in after this tab is closed', form, 'lasts'),
  form.error && notice('bad', form.error),
  h('button.button', {class: !providers.length && 'primary'}, 'Sign in'),
  state.agent?.Access !== 'operator_token' && [
    h('p.quiet', 'Or get a link that signs you in, where your command has a token:'),
    command('nomad ui -authenticate'),
  ]);

/** The sign-in form. It is rendered in place of the current page, so the URL and any draft job file are kept. */
export function signIn() {
  if (form.isCompleting) return h('.narrow', heading({title: 'Signing in…'}));
  const content = sessionStorage.getItem(LINK)
    ? heading({title: 'Signing in…', details: ['Your link works as soon as the cluster has a leader.']})
    : [
      heading({title: 'Sign in', details: ['This cluster asks for a token.']}),
      state.refusal && token() && notice('warn', `Your token is no longer accepted: ${state.refusal}`),
      tokenForm(true), token() && button(signOut, 'Forget the old token'),
    ];
  return [verdictList(state.overview?.Verdicts ?? []), h('.narrow', content)];
}

export function account() {
  if (form.isCompleting) return signIn();
  const {Identity, Name, ExpiresAt, IsManagement, Node, Agent, Operator, Namespaces} = state.overview.Rights;
  const {Access, IsOperator} = state.agent;
  const top = heading({title: 'Access', actions: token() && [
    Identity !== 'unchecked' && actionButton(createToken()), button(signOut, 'Sign out'),
  ]});
  if (Identity === 'unknown') return [top, notice('warn', 'No server can check a token yet.')];
  if (Identity === 'unchecked') {
    return [top, notice(IsOperator ? 'good' : 'warn',
      `This cluster has no ACLs. This browser may ${IsOperator ? 'do everything' : 'look, but change nothing'}.`),
    Access === 'operator_token' && !IsOperator && h('.narrow', tokenForm())];
  }
  return [
    top,
    facts([
      ['Token', Identity === 'anonymous' ? 'None' : Name || 'Unnamed'], ['Expires', when(ExpiresAt) ?? 'Never'],
      ...IsManagement ? [['Rights', 'Management: everything']]
        : [['Hosts', Node || 'none'], ['Agents', Agent || 'none'], ['Operator', Operator || 'none']],
    ]),
    !IsManagement && section('Namespaces', null, table('Namespaces', Object.entries(Namespaces), [
      {title: 'Namespace', cell: ([name]) => name},
      {title: 'Capabilities', class: 'text', cell: ([, granted]) => granted.map(name => tag(name))},
    ], {key: ([name]) => name, none: 'No rights in any namespace'})),
    section(token() ? 'Use another token' : 'Sign in', null, h('.narrow', tokenForm())),
  ];
}
