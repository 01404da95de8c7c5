// The entry point, and the layout around every page. docs/internals/page.md describes the architecture.
import {h, patch} from './core/dom.js';
import {duration, now, number, plural} from './core/format.js';
import {goLive, showTitle} from './core/live.js';
import {focusContent, link, parameter, segments} from './core/router.js';
import {mustSignIn} from './core/session.js';
import {drawNow, drawWith, redraw, state} from './core/store.js';
import {signIn, useOneTimeLink, useProviderReply} from './pages/account.js';
import {closeDialog, dialogView, openDialog} from './parts/dialog.js';
import {icon} from './parts/icons.js';
import {PLACES, openHelp, openSearch} from './parts/keys.js';
import {restartNotice} from './parts/restart.js';
import {TONES, verdictList} from './parts/verdicts.js';
import {anchor, heading, iconButton, notice, spoken, tag} from './parts/widgets.js';
import {currentPage, fetchPages} from './routes.js';

const THEME = 'nomadd.theme';
const systemTheme = () => matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light';
const showTheme = () => document.documentElement.dataset.theme = localStorage.getItem(THEME) ?? '';

/** Toggles the theme. Choosing the system's theme clears the override. */
function switchTheme() {
  const next = (localStorage.getItem(THEME) || systemTheme()) === 'dark' ? 'light' : 'dark';
  localStorage.setItem(THEME, next === systemTheme() ? '' : next);
  showTheme();
}

function liveness() {
  const {connection, overview} = state;
  if (connection === 'lost') return ['bad', 'Offline'];
  if (mustSignIn()) return ['idle', 'Signed out'];
  if (connection !== 'live') return ['idle', 'Connecting'];
  if (overview.Cluster.State === 'ready') return ['good', 'Live'];
  return overview.Cluster.State === 'forming' ? ['busy', 'Forming'] : ['warn', 'No leader'];
}

/** The "More" button, which holds the pages that do not fit among the five entries of a phone's navigation bar. */
function furtherPlaces(first) {
  const places = PLACES.filter(place => place.isFurther);
  const onclick = () => openDialog('More', () => h('.places',
    places.map(({name, paths}) => anchor(link(paths[0]), icon(name.toLowerCase()), name))));
  const isCurrent = places.some(({paths}) => paths.includes(first));
  return h('button.others', {onclick, 'aria-current': isCurrent ? 'true' : null}, icon('more'), h('span', 'More'));
}

function sidebar() {
  const {overview, agent} = state, first = segments()[0] ?? '', [tone, word] = liveness();
  const label = agent?.Label, rights = overview?.Rights, worst = overview?.Verdicts[0];
  const who = {unchecked: 'Access', unknown: 'Access', anonymous: 'Sign in'}[rights?.Identity ?? 'anonymous'] ??
    (rights.Name === 'Bootstrap Token' ? 'Management token' : rights.Name || 'Token');
  return h('header.sidebar',
    h('a.brand', {href: link()}, h('img', {src: link('icon.svg'), alt: ''}), 'nomadd'),
    label?.Text && h('span.label', {style: {'background-color': label.BackgroundColor, color: label.TextColor}},
      label.Text),
    h('button.find', {onclick: openSearch, 'aria-label': 'Search'}, icon('search'), h('span', 'Search'), h('kbd', '/')),
    h('nav', {'aria-label': 'Main'}, PLACES.map(({name, paths, isFurther}) =>
      h('a', {href: link(paths[0]), class: isFurther && 'further',
        'aria-current': paths.includes(first) ? 'page' : null},
        icon(name.toLowerCase()), h('span', name), name === 'Overview' && worst &&
          tag([number(overview.Totals.Verdicts), spoken(' problems')], TONES[worst.Severity]))),
    furtherPlaces(first)),
    h('a.who', {href: link('settings/tokens')}, icon('person'), h('span', who)),
    h('.foot',
      h('span.live', {class: tone, role: 'status', title: agent && `Served by ${agent.Agent}`}, word),
      h('button.button.plain.help', {onclick: openHelp, title: 'Keys', 'aria-label': 'Keys'}, '?'),
      iconButton('theme', 'Switch between light and dark', switchTheme)));
}

/** The banner for stale data. Screen readers do not announce each change of its age. */
function staleness() {
  const {connection, overview, confirmedAt} = state;
  const age = since => h('span', {'aria-live': 'off'}, `This is the state of ${duration(now() - since)} ago.`);
  if (connection === 'lost') {
    return notice('bad', h('strong', 'The agent does not answer. '), overview && age(confirmedAt), ' Trying again…');
  }
  if (!overview?.AsOf || overview.Cluster.State === 'forming' || mustSignIn()) return null;
  const cause = overview.Cluster.State === 'unreachable' ? 'no server answers' : 'there is no leader';
  return notice('warn', h('strong', `Out of date: ${cause}. `), age(overview.AsOf), ' ',
    !['servers', undefined].includes(segments()[0]) && anchor(link('servers'), 'See why'));
}

function content() {
  if (mustSignIn()) return signIn();
  if (!state.overview) return state.connection !== 'lost' && h('p.loading', 'Connecting…');
  const {Cluster, Index, Verdicts} = state.overview, region = parameter('region'), own = Cluster.Region;
  if (region && own && region !== own) {
    return notice('warn', `This agent shows the region ${own}. For ${region}, open the web UI of an agent there.`);
  }
  // The state is not known yet, and empty lists would suggest an empty cluster.
  if (Cluster.State !== 'ready' && !Index && !['servers', 'settings', undefined].includes(segments()[0])) {
    return [heading({title: 'Waiting for a leader'}), verdictList(Verdicts)];
  }
  return currentPage();
}

/** Catches a view's exception, so that the navigation is still rendered. */
function safely(view) {
  try {
    return view();
  } catch (error) {
    reportError(error);
    return notice('bad', `This page cannot be shown, which is a fault of nomadd: ${error.message}`);
  }
}

let prefetch;
let drawnDialog = null;

drawWith(() => {
  // Escape closes the dialog at once, but its event fires later. A render in between must not reopen it.
  if (state.dialog === drawnDialog && !document.querySelector('dialog[open]')) state.dialog = null;
  drawnDialog = state.dialog;
  patch(document.body,
    h('button.button.skip', {onclick: focusContent}, 'Skip to the content'),
    sidebar(),
    h('main', {tabindex: -1, 'aria-labelledby': 'title', class: state.connection === 'lost' && 'stale'},
      h('.notices', staleness(), restartNotice()),
      h('.stack.page', {key: segments().slice(0, 2).join('/')}, safely(content))),
    h('dialog', {
      'aria-labelledby': state.dialog && 'dialog-title', onclose: () => redraw(),
      onmousedown: ({target}) => target.localName === 'dialog' && state.dialog?.kind === 'search' && closeDialog(),
    }, state.dialog && dialogView(state.dialog)),
    h('p.spoken', {role: 'status'}, state.overview && `${plural(state.overview.Totals.Verdicts, 'problem')}.`),
    h('.toasts', {role: 'status'}, state.toast && h('.toast', {class: state.toast.tone}, icon(state.toast.tone),
      state.toast.text)));
  const dialog = document.querySelector('dialog');
  if (state.dialog && !dialog.open) dialog.showModal();
  if (!state.dialog && dialog.open) {
    dialog.close();
    // The button that opened the dialog may be gone.
    if (!document.activeElement.checkVisibility() || document.activeElement === document.body) focusContent();
  }
  showTitle();
  if (state.overview) prefetch ??= setTimeout(fetchPages, 200);
});

// Make the icon's URL absolute, or browsers would resolve it again against each page's path.
document.querySelector('link[rel=icon]').href = link('icon.svg');
addEventListener('storage', showTheme);
showTheme();
useOneTimeLink();
useProviderReply();
goLive();
drawNow();
// Updates ages and countdowns, and triggers polling.
setInterval(redraw, 1000);
