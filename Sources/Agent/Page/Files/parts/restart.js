// The restart in place. Like `nomad job restart`, the page restarts one batch after the other.
import {call, post, within} from '../core/api.js';
import {byName} from '../core/format.js';
import {path} from '../core/router.js';
import {change, redraw, state, toast} from '../core/store.js';
import {button, notice} from './widgets.js';

const PATIENCE = 120000;

async function restart(allocation, progress) {
  const read = () => call(within(allocation, path`allocation/${allocation.ID}`));
  const before = Object.entries((await read()).TaskStates ?? {}).filter(([, task]) => task.State === 'running');
  // It may have ended since the list was made.
  if (!before.length) return;
  await post(within(allocation, path`client/allocation/${allocation.ID}/restart`), {}, 2 * PATIENCE);
  for (const end = Date.now() + PATIENCE; !progress.isCancelled;) {
    // An election must not leave the job half restarted.
    const {TaskStates: tasks, ClientStatus} = await read().catch(error =>
      (!error.status || error.status >= 500) && Date.now() < end ? {} : Promise.reject(error));
    if (ClientStatus === 'failed' || Date.now() > end) throw new Error(`${allocation.Name} does not run again.`);
    const isBack = ([name, old]) => tasks[name].StartedAt !== old.StartedAt && tasks[name].State !== 'pending';
    if (tasks && before.every(isBack)) return;
    await new Promise(resolve => setTimeout(resolve, 300));
  }
}

async function proceed(allocations, batch, progress) {
  try {
    for (; progress.done < allocations.length && !progress.isCancelled; progress.done += batch) {
      redraw();
      await Promise.all(allocations.slice(progress.done, progress.done + batch).map(each => restart(each, progress)));
    }
    toast(progress.isCancelled ? 'The restart is cancelled.' : `All instances of ${progress.name} have restarted.`);
    state.restart = null;
  } catch (error) {
    change(progress, {error});
  }
}

const isRestarting = () => state.restart && !state.restart.error;

/** Returns once the restart has begun. It ends at the first instance that does not come back. */
export async function restartInTurn(job, batch) {
  if (isRestarting()) throw new Error(`This tab is still restarting ${state.restart.name}.`);
  const allocations = (await call(within(job, path`job/${job.ID}/allocations`)))
    .filter(each => each.ClientStatus === 'running' && each.DesiredStatus === 'run')
    // The last instance that works must not stop while others are broken.
    .sort((a, b) => Boolean(b.FailingChecks) - Boolean(a.FailingChecks) || byName(a.Name, b.Name));
  if (!allocations.length) throw new Error('No instance is running.');
  state.restart = {name: job.ID, done: 0, total: allocations.length};
  proceed(allocations, batch, state.restart);
}

/** The progress, on whichever page is open. */
export function restartNotice() {
  if (!state.restart) return null;
  const {name, done, total, error} = state.restart;
  return error
    ? notice('bad', `The restart of ${name} stopped after ${done} of ${total}: ${error.message}`,
      button(() => change(state, {restart: null}), 'Dismiss'))
    : notice('busy', `Restarting ${name}: ${done} of ${total} done.`,
      button(() => change(state.restart, {isCancelled: true}), 'Cancel'));
}

addEventListener('beforeunload', event => isRestarting() && event.preventDefault());
