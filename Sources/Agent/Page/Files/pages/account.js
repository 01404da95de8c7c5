// Signing in, and who is signed in.
import {call, setToken, token} from '../core/api.js';
import {h} from '../core/dom.js';
import {goLive} from '../core/live.js';
import {go, link, parameter, root, segments, withQuery} from '../core/router.js';
import {change, state, toast} from '../core/store.js';
import {verdictList} from '../parts/verdicts.js';
import {button, checkbox, command, facts, field, heading, notice, section, table, tag, when} from '../parts/widgets.js';

const form = {secret: '', lasts: false, error: null};

/** Trades the secret of a one-time link for its token. It leaves the address first, and so the history. */
export async function useOneTimeLink() {
  const secret = parameter('ott');
  if (!secret) return;
  const rest = {...Object.fromEntries(new URLSearchParams(location.search)), ott: null};
  history.replaceState(null, '', withQuery(location.pathname, rest));
  try {
    const body = {OneTimeSecretID: secret};
    setToken((await call('acl/token/onetime/exchange', {method: 'POST', body, secret: ''})).Token.SecretID);
  } catch (error) {
    form.error = `This link does not sign you in (${error.message}). A link works once, and for ten minutes.`;
  }
}

async function submit(event) {
  event.preventDefault();
  const secret = form.secret.trim();
  try {
    if (!/^[ -~]+$/.test(secret)) throw new Error('A token has only letters, digits and punctuation.');
    await call('overview', {secret});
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
  // Loading the page again forgets all that the token has seen.
  location.assign(root);
}

const tokenForm = () => h('form.card.form', {onsubmit: submit},
  field(state.agent?.Access === 'operator_token' ? 'Operator token' : 'Token (its secret ID)', form, 'secret',
    {type: 'password', required: true, autofocus: true}),
  checkbox('Stay signed in after this tab is closed', form, 'lasts'),
  form.error && notice('bad', form.error),
  h('button.button.primary', 'Sign in'),
  state.agent?.Access !== 'operator_token' && [
    h('p.quiet', 'Or get a link that signs you in, where your command has a token:'),
    command('nomad ui -authenticate'),
  ]);

/** Stands in for any page, whose address and unsent job file stay. */
export function signIn() {
  return [
    verdictList(state.overview?.Verdicts ?? []),
    h('.narrow', heading({title: 'Sign in', details: ['This cluster asks for a token.']}),
      state.refusal && token() && notice('warn', `Your token is no longer accepted: ${state.refusal}`),
      tokenForm(), token() && button(signOut, 'Forget the old token')),
  ];
}

export function account() {
  const {Identity, Name, ExpiresAt, IsManagement, Node, Agent, Operator, Namespaces} = state.overview.Rights;
  const {Access, IsOperator} = state.agent;
  const top = heading({title: 'Access', actions: token() && button(signOut, 'Sign out')});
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
        : [['Nodes', Node || 'none'], ['Agents', Agent || 'none'], ['Operator', Operator || 'none']],
    ]),
    !IsManagement && section('Namespaces', null, table('Namespaces', Object.entries(Namespaces), [
      {title: 'Namespace', cell: ([name]) => name},
      {title: 'Capabilities', class: 'text', cell: ([, granted]) => granted.map(name => tag(name))},
    ], {key: ([name]) => name, none: 'No rights in any namespace'})),
    section(token() ? 'Use another token' : 'Sign in', null, h('.narrow', tokenForm())),
  ];
}
