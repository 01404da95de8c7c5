// A shell in a task: the distribution's xterm, version 3 or 5, on the WebSocket of `nomad alloc exec`.
import {connect} from '../core/api.js';
import {h} from '../core/dom.js';
import {fromBase64, short, toBase64} from '../core/format.js';
import {parameter, path, setParameters} from '../core/router.js';
import {capability, lack, obstacle} from '../core/session.js';
import {change, keep, state} from '../core/store.js';
import {nomad} from './actions.js';
import {library} from './library.js';
import {button, choice, command, empty, quiet, toggle} from './widgets.js';

const SHELL = ['/bin/sh', '-c', 'export TERM=xterm; command -v bash >/dev/null && exec bash || exec sh'];

/** The content security policy blocks xterm 5's style elements, so copy their rules to a constructed style sheet. */
function adoptStyles(host) {
  const sheet = new CSSStyleSheet();
  document.adoptedStyleSheets = [sheet];
  new MutationObserver(changes => {
    if (!changes.some(({target}) => target.localName === 'style')) return;
    sheet.replaceSync([...host.querySelectorAll('style')].map(style => style.textContent).join('\n'));
  }).observe(host, {childList: true, subtree: true});
}

function start(Terminal, host, session, allocation, task) {
  const {fontFamily, backgroundColor: background, color: foreground} = getComputedStyle(host);
  const terminal = new Terminal(
    {fontFamily, fontSize: 13, theme: {background, foreground}, screenReaderMode: session.isSpoken});
  const decoder = new TextDecoder();
  const tellSize = () => socket.send({tty_size: {width: terminal.cols, height: terminal.rows}});
  const socket = connect(path`client/allocation/${allocation.ID}/exec`, {
    namespace: allocation.Namespace, task, tty: true, command: JSON.stringify(SHELL), ws_handshake: true,
  }, {
    onopen: tellSize,
    onmessage({stdout, stderr, exited, result}) {
      const data = stdout?.data ?? stderr?.data;
      if (data) terminal.write(decoder.decode(fromBase64(data), {stream: true}));
      if (exited) change(session, {end: `The shell ended with code ${result?.exit_code ?? 0}.`});
    },
    onclose: event => change(session, {end: session.end ?? (event.reason || 'The connection was lost.')}),
  });
  const type = text => socket.send({stdin: {data: toBase64(text)}});
  adoptStyles(host);
  terminal.open(host);
  if (terminal.onData) terminal.onData(type);
  else {
    terminal.on('data', type);
    // xterm 3 misses input that has no key event, such as dictation or a phone's emoji picker.
    let isKeyDown = false;
    for (const name of ['keydown', 'keyup']) host.addEventListener(name, () => isKeyDown = name === 'keydown', true);
    host.addEventListener('input', event => !isKeyDown && event.inputType === 'insertText' && type(event.data));
  }
  // The terminal captures every key except Shift+Tab, which lets keyboard users leave it.
  host.addEventListener('keydown', event => {
    if (event.key !== 'Tab' || !event.shiftKey) return;
    event.stopPropagation();
    event.preventDefault();
    host.previousElementSibling.querySelector('button:last-child').focus();
  }, true);
  const observer = new ResizeObserver(() => {
    const {offsetWidth, offsetHeight} = host.querySelector('.xterm-screen');
    if (!offsetWidth || !host.clientWidth) return;
    const fitting = (room, taken, count) => Math.max(2, Math.floor(room * count / taken));
    terminal.resize(fitting(host.clientWidth - 16, offsetWidth, terminal.cols),
      fitting(host.clientHeight, offsetHeight, terminal.rows));
    tellSize();
  });
  observer.observe(host);
  // Proxies close idle connections.
  const heartbeat = setInterval(() => socket.send({}), 10000);
  terminal.focus();
  session.close = () => {
    clearInterval(heartbeat);
    observer.disconnect();
    socket.close();
    terminal.dispose();
  };
}

/** Why a shell cannot be opened, if so. A raw_exec task is not isolated, so it also requires alloc-node-exec. */
function hindrance(allocation, name) {
  const group = allocation.Job?.TaskGroups.find(each => each.Name === allocation.TaskGroup);
  const isOnNode = group?.Tasks.find(task => task.Name === name)?.Driver === 'raw_exec';
  return obstacle(capability(allocation, 'alloc-exec')) || isOnNode && lack(capability(allocation, 'alloc-node-exec'));
}

export function shellView(allocation) {
  const view = keep('shell', () => ({attempt: 0, isSpoken: false, hasBegun: false}));
  const tasks = Object.entries(allocation.TaskStates ?? {})
    .flatMap(([name, {State}]) => State === 'running' ? name : []);
  // Keep an open shell even if the task stops, the leader is lost or the overview's socket closes.
  const task = view.task = parameter('task') || view.task || tasks[0];
  const reason = !view.hasBegun && (task ? hindrance(allocation, task) : 'No task is running.');
  if (reason) return empty('No shell', h('p', reason));
  const same = command(nomad(allocation, 'exec', '-task', task, short(allocation.ID), '/bin/sh'));
  const xterm = library('xterm');
  if (xterm === undefined) return h('p.loading', 'Loading…');
  if (xterm === null) {
    return empty('The shell needs xterm', h('p', 'Install it on the host of this agent, and load this page again:'),
      command('apt install --no-install-recommends node-xterm'), h('p', 'Or use your own terminal:'), same);
  }
  // Otherwise a website could come here while its visitor types or pastes, and have that text run in the task.
  if (!view.hasBegun && !state.isPageChosen) {
    return empty(`A shell in ${task}`, button(() => change(view, {hasBegun: true}), 'Open the shell'), same);
  }
  view.hasBegun = true;
  const key = `shell ${allocation.ID} ${task} ${view.attempt} ${view.isSpoken}`;
  const session = keep(key, () => ({isSpoken: view.isSpoken}));
  return h('.logs',
    h('.toolbar',
      tasks.length > 1 && choice('Task', task, tasks.map(name => [name, name]), name => setParameters({task: name})),
      h('span', {role: 'status'}, session.end ?? quiet(`In ${task} on ${allocation.NodeName}. Shift+Tab leaves it.`)),
      h('.actions',
        toggle('Screen reader', view.isSpoken, () => change(view, {isSpoken: !view.isSpoken})),
        button(() => change(view, {attempt: view.attempt + 1}), 'New shell'))),
    h('.screen', {key, mount: host => start(xterm.Terminal, host, session, allocation, task)}),
    h('.toolbar', quiet('The same in your own terminal'), same));
}
