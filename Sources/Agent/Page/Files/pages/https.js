// The ingress: its host names with their certificates, each job's requests, and the proxies.
import {h} from '../core/dom.js';
import {byName, capital, now, number, plural} from '../core/format.js';
import {jobLink, link, nodeLink} from '../core/router.js';
import {capability, has, isLimited, visible} from '../core/session.js';
import {state} from '../core/store.js';
import {nameLink} from '../parts/rows.js';
import {inNamespace, namespaceMenu} from '../parts/scope.js';
import {bars, errorShare, lastHour, latency, partialNote} from '../parts/traffic.js';
import {verdictList} from '../parts/verdicts.js';
import {anchor, command, empty, filterField, filtered, heading, hidden, quiet, section, status, table, tag,
  when} from '../parts/widgets.js';

const TONES = {valid: 'good', pending: 'busy', unknown: 'idle'};
const isPlain = name => name.URL.startsWith('http://');
const day = time => new Date(time).toLocaleDateString('en', {dateStyle: 'medium'});
const jobCell = job => [anchor(jobLink(job), job.ID), job.Namespace !== 'default' && tag(job.Namespace)];

/** After a failed renewal, the former certificate still serves the name. */
const nameStatus = ({State, ExpiresAt}) => State === 'failed' && ExpiresAt > now() ? status('warn', 'Not renewed')
  : status(TONES[State] ?? 'bad', capital(State));

function certificate(name) {
  if (!name.ExpiresAt) return quiet(isPlain(name) ? 'Plain HTTP' : 'No certificate');
  return [`${name.ExpiresAt > now() ? 'Expires' : 'Expired'} ${day(name.ExpiresAt)}`, h('small', when(name.ExpiresAt))];
}

const nameTable = names => table('Names', names, [
  {title: 'Name', order: name => name.Name, cell: name => [
    name.Name ? nameLink(name) : `Service ${name.Service}`, name.Cause && h('p.cause', name.Cause),
  ]},
  {title: 'State', order: name => name.State, cell: nameStatus},
  {title: 'Job', order: name => name.job.ID, cell: name => jobCell(name.job)},
  {title: 'Certificate', order: name => name.ExpiresAt, cell: certificate},
  {title: 'Renewal', class: 'number minor', order: name => name.RenewAt,
    cell: name => name.ExpiresAt > 0 && (name.RenewAt > now() && name.State !== 'failed' ? when(name.RenewAt) : 'due')},
], {key: name => `${name.Name} ${name.job.Key} ${name.Service}`, none: 'No names'});

const trafficTable = jobs => table('Requests', jobs.map(job => ({job, ...lastHour(job.Traffic)})), [
  {title: 'Job', order: row => row.job.ID, cell: row => jobCell(row.job)},
  {title: 'By minute', class: 'spark',
    cell: row => bars(`Requests of ${row.job.ID}`, row.minutes, {Requests: 'reserved', Errors: 'failed'})},
  {title: 'Requests', class: 'number', order: row => row.requests, cell: row => number(row.requests)},
  {title: 'Errors', class: 'number', order: row => row.errors / (row.requests || 1), cell: errorShare},
  {title: 'Latency', class: 'number', order: row => row.mean, cell: row => latency(row.mean)},
], {key: row => row.job.Key, size: 10});

const isServing = node => node.Proxy === 'serving';

const proxyTable = nodes => table('Proxies', nodes, [
  {title: 'Host', cell: node => anchor(nodeLink(node.ID), node.Name)},
  {title: 'State', cell: node => isServing(node) ? status('good', 'Serving')
    : status('bad', node.Status === 'down' ? 'Host is down' : 'Not serving')},
  nodes.some(node => !isServing(node)) && {title: 'Visitors', class: 'text',
    cell: node => !isServing(node) && quiet('Those whom DNS sends to this host may get no answer.')},
], {size: 10});

function noNames() {
  if (isLimited()) return empty(visible('No names'));
  if (state.overview.Jobs.some(job => job.IsInternal)) {
    return empty('No job asks for a name yet', h('p', 'For a Compose application, run this in its folder:'),
      command('nomad deploy -host shop.example.com'), h('p', 'In a job file, give one of the services these tags:'),
      h('code', 'traefik.enable=true'), h('code', 'traefik.http.routers.shop.rule=Host(`shop.example.com`)'));
  }
  return empty('Serve your jobs over HTTPS',
    h('p', 'One command starts a proxy on every host, with certificates that renew themselves.'),
    command('nomad ingress init -domain example.com'));
}

export function https() {
  if (!has(capability({Namespace: '*'}, 'read-job'))) return [heading({title: 'HTTPS'}), hidden('read-job')];
  const {Jobs, Nodes, Verdicts} = state.overview;
  const all = Jobs.flatMap(job => job.Names.map(name => ({...name, job, Namespace: job.Namespace})))
    .sort((a, b) => byName(a.Name, b.Name));
  const names = filtered(inNamespace(all), name => `${name.Name} ${name.job.Key} ${name.State}`);
  const counted = [...new Set(names.map(name => name.job))].filter(job => job.Traffic);
  const proxies = Nodes.filter(node => node.Proxy).sort((a, b) => isServing(a) - isServing(b));
  const own = Jobs.filter(job => job.IsInternal);
  return [
    heading({title: 'HTTPS', details: [
      all.length > 0 && visible(plural(new Set(all.map(name => name.Name)).size, 'name')),
      proxies.length > 0 &&
        `${proxies.filter(isServing).length} of ${plural(proxies.length, 'proxy', 'proxies')} serving`,
      anchor(link('public'), 'What is public'),
    ]}),
    verdictList(Verdicts.filter(({Kind, JobID, Namespace, NodeID}) => Kind.startsWith('ingress-') ||
      own.some(job => job.Key === `${JobID}@${Namespace}`) ||
      Kind === 'node-down' && proxies.some(node => node.ID === NodeID))),
    all.length ? section('Names', [filterField('Filter names'), namespaceMenu(all)], nameTable(names)) : noNames(),
    counted.length > 0 &&
      section('The last hour', partialNote(counted[0].Traffic), trafficTable(counted)),
    proxies.length > 0 && section('Proxies',
      [quiet('Jobs'), own.map(job => h('a.more', {href: jobLink(job)}, job.ID))], proxyTable(proxies)),
    own.length > 0 && command('nomad ingress status'),
  ];
}
