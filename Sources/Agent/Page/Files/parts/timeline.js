// What happened to a job in a period.
import {moment} from '../core/format.js';
import {section} from './widgets.js';

export const jobTimeline = (job, {since, until}) => section('Timeline', `${moment(since)} to ${moment(until)}`);
