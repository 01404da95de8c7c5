// What happened in the cluster in a period.
import {period, periodPicker} from '../core/period.js';
import {timelineSection} from '../parts/timeline.js';
import {heading} from '../parts/widgets.js';

export const history = () => [
  heading({title: 'History', details: ['Choose an entry to see the charts and logs of that moment']}),
  periodPicker(),
  timelineSection({}, period(), ['timeline']),
];
