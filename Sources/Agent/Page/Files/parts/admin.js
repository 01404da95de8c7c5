// Cluster administration: adding a node, creating a token and saving a snapshot.
import {load, post, request} from '../core/api.js';
import {h} from '../core/dom.js';
import {commandLine} from '../core/format.js';
import {MANAGEMENT} from '../core/session.js';
import {state} from '../core/store.js';
import {openDialog} from './dialog.js';
import {button, checkbox, command, copy, download, field, loaded} from './widgets.js';

/** Only shows instructions: a join token needs the CA's key, which the API never uses on a caller's behalf. */
export function addNodeButton() {
  return button(() => {
    const known = new Set(state.overview.Nodes.map(node => node.ID));
    openDialog('Add a host', () => {
      const joined = state.overview.Nodes.find(node => !known.has(node.ID));
      return h('form',
        h('p', 'In a cluster that nomadd init has made, run this on a server:'), command('nomadd join-token client'),
        h('p', 'Install nomadd on the new host, and run the printed command there:'), command('nomadd join TOKEN'),
        h('p.quiet', 'The web UI cannot create join tokens, so that a stolen session cannot add a host.'),
        h('p.quiet', 'In any other cluster, start an agent whose client block names the servers.'),
        h('p', {role: 'status'}, joined ? `${joined.Name} has joined.` : 'Waiting for a new host…'));
    });
  }, 'Add a host');
}

const policiesIn = values => Object.keys(values).filter(key => key.startsWith('policy ') && values[key])
  .map(key => key.slice('policy '.length));

export const createToken = () => ({
  label: 'New token', title: 'New token', confirm: 'Create', done: 'The token is created.', needs: MANAGEMENT,
  asks: true, values: {name: '', hours: ''},
  fields: values => h('.stack',
    field('Name', values, 'name', {required: true, autofocus: true}),
    field('Expires after (hours; empty for never)', values, 'hours', {type: 'number', min: 1}),
    loaded(load('acl/policies'), all => all?.length
      ? h('div', all.map(({Name}) => checkbox(`Policy ${Name}`, values, `policy ${Name}`)))
      : h('p', 'There is no policy yet. With -policy=viewer, deployer or admin, the CLI creates that policy.'))),
  command: values => commandLine('nomad', 'acl', 'token', 'create', `-name=${values.name}`,
    policiesIn(values).map(name => `-policy=${name}`), values.hours && `-ttl=${values.hours}h`),
  async run(values) {
    const Policies = policiesIn(values), ExpirationTTL = values.hours ? `${values.hours}h` : undefined;
    if (!Policies.length) throw new Error('Choose a policy.');
    const {SecretID, AccessorID} = await post('acl/token', {Name: values.name, Type: 'client', Policies, ExpirationTTL});
    openDialog(`The token ${values.name}`, () => h('form',
      h('p', 'Pass it on like a password. This page does not show it again.'),
      h('p', h('code', SecretID), ' ', button(() => copy(SecretID), 'Copy')),
      h('p.quiet', 'This command ends it:'), command(`nomad acl token delete ${AccessorID}`)));
  },
});

export const saveSnapshot = () => ({
  label: 'Download a snapshot', title: 'Download a snapshot', confirm: 'Download', done: 'The snapshot is downloaded.',
  needs: MANAGEMENT,
  effect: () => 'The file has all jobs, variables and tokens, unencrypted, so keep it like a root password. It lacks ' +
    'the data in volumes, and the key of the CA, which is in the backups on the servers.',
  command: () => 'nomad operator snapshot save state.snap',
  run: async () => download('state.snap', await (await request('operator/snapshot', {patience: 3600000})).blob()),
});
