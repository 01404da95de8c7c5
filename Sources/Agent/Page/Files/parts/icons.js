// Line icons on a 16 by 16 grid. Each tone has its own shape, so that no state is conveyed by colour alone.
import {h} from '../core/dom.js';

const RING = 'M8 1.75a6.25 6.25 0 1 0 0 12.5 6.25 6.25 0 0 0 0-12.5z';
const PATHS = {
  good: `${RING}M5.4 8.2l1.8 1.8 3.4-3.7`,
  bad: 'M5.4 1.75h5.2l3.65 3.65v5.2l-3.65 3.65H5.4L1.75 10.6V5.4zM6 6l4 4M10 6l-4 4',
  warn: 'M8 2l6.5 11.5h-13zM8 6.5v3M8 11.5v.01',
  busy: `${RING}M8 4.75V8l2.25 1.5`,
  info: `${RING}M8 7.5v3.5M8 5v.01`,
  idle: `${RING}M5.5 8h5`,
  overview: 'M1.5 8.5h3l2-5.5 3 10 2-4.5h3',
  jobs: 'M8 1.75l5.75 3v6.5L8 14.25l-5.75-3v-6.5zM2.5 5L8 8l5.5-3M8 8v6',
  history: 'M2 8a6 6 0 1 0 1.9-4.4L2 5.5M2 2.25V5.5h3.25M8 5v3l2.25 1.5',
  https: 'M3 7h10v7H3zM5.25 7V4.75a2.75 2.75 0 0 1 5.5 0V7M8 9.75v1.5',
  hosts: 'M2 2.5h12v4.5H2zM2 9h12v4.5H2zM4.5 4.75h.01M4.5 11.25h.01',
  servers: 'M6 1.75h4v4H6zM1.5 10.25h4v4h-4zM10.5 10.25h4v4h-4zM8 5.75V8M3.5 10.25V8h9v2.25',
  services: `${RING}M2 8h12M8 1.75c-3.5 3.5-3.5 9 0 12.5 3.5-3.5 3.5-9 0-12.5`,
  variables: 'M5.5 7.5a3.25 3.25 0 1 0 0 6.5 3.25 3.25 0 0 0 0-6.5zM8 8.25l5.5-5.75M11.5 4.75l2 2',
  volumes: 'M2.5 4c0-3 11-3 11 0s-11 3-11 0v8c0 3 11 3 11 0V4M2.5 8c0 3 11 3 11 0',
  search: 'M7 2a5 5 0 1 0 0 10A5 5 0 0 0 7 2zM10.75 10.75L14 14',
  theme: 'M13.75 9.5A6 6 0 1 1 6.5 2.25a5.2 5.2 0 0 0 7.25 7.25z',
  person: 'M8 2a3 3 0 1 0 0 6 3 3 0 0 0 0-6zM2.5 14c1-4.5 10-4.5 11 0',
  plus: 'M8 3v10M3 8h10',
  logs: 'M2.5 4h11M2.5 8h11M2.5 12h6',
  shell: 'M3 4l4 4-4 4M9 12h4',
  copy: 'M5.5 5.5h8v8h-8zM3 10.5h-.5v-8h8V3',
  download: 'M8 2v8M4.75 7L8 10.25 11.25 7M2.5 13.5h11',
  folder: 'M1.75 3h4.5l1.5 2h6.5v8H1.75z',
  file: 'M3.5 1.75H9l3.5 3.5v9h-9zM9 2v3.5h3.25',
  more: 'M2.5 8h1M7.5 8h1M12.5 8h1',
  close: 'M4 4l8 8M12 4l-8 8',
};

/** Icons are hidden from screen readers, because each has a text label. */
export const icon = name => h('svg.icon', {viewBox: '0 0 16 16', 'aria-hidden': true}, h('path', {d: PATHS[name]}));
