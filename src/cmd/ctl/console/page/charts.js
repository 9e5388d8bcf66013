// Draws the live line charts with Chart.js, which index.html loads as the global `Chart`.
import {byId, element, render} from './dom.js';
import {timeOfDay} from './format.js';

const WINDOW_MS_MIN = 60_000;
const WINDOW_MS_MAX = 600_000;
const SERIES_COLORS = 6; // console.css defines --series-0 to --series-5.

const cssValue = (name) => getComputedStyle(document.body).getPropertyValue(name).trim();

/** A chart of the last ten minutes, with one line for each series. */
export class LiveChart {
  #id;
  #format;
  #chart;

  /** Draws into the canvas `id` and the element "`id`-legend". `format` turns a value into text. */
  constructor(id, format) {
    this.#id = id;
    this.#format = format;
    this.#chart = new Chart(byId(id), {type: 'line', options: this.#options()});
    matchMedia('(prefers-color-scheme: dark)').addEventListener('change', () => this.#draw());
  }

  /**
   * Appends a point to each series in the Map `values`. A series gets a gap if its value is null or
   * missing. The order of the series decides their colors.
   */
  add(values) {
    const now = Date.now();
    const data = this.#chart.data;
    for (const label of values.keys()) {
      if (!data.datasets.some((series) => series.label === label)) {
        data.datasets.push({label, data: []});
      }
    }
    for (const series of data.datasets) {
      series.data = series.data.filter((point) => point.x > now - WINDOW_MS_MAX);
      series.data.push({x: now, y: values.get(series.label) ?? null});
    }
    data.datasets = data.datasets.filter(
      (series) => values.has(series.label) || series.data.some((point) => point.y !== null));
    const start = Math.min(now - WINDOW_MS_MIN, ...data.datasets.map((series) => series.data[0].x));
    Object.assign(this.#chart.options.scales.x, {min: start, max: now});
    this.#draw();
  }

  #draw() {
    const {datasets} = this.#chart.data;
    datasets.forEach((series, i) => {
      series.borderColor = series.backgroundColor = cssValue(`--series-${i % SERIES_COLORS}`);
    });
    this.#chart.update();
    render(`${this.#id}-legend`, datasets.map(({label, data, borderColor}) => {
      const latest = data.at(-1).y;
      return element('span', element('i.swatch', {style: {background: borderColor}}), label, ' ',
        element('b', latest === null ? '–' : this.#format(latest)));
    }));
  }

  #options() {
    const font = {family: cssValue('font-family'), size: 11};
    const color = () => cssValue('--muted');
    return {
      animation: false,
      maintainAspectRatio: false,
      interaction: {mode: 'nearest', axis: 'x', intersect: false},
      elements: {point: {radius: 0}, line: {borderWidth: 1.75, borderJoinStyle: 'round'}},
      scales: {
        x: {
          type: 'linear',
          grid: {display: false, drawBorder: false},
          ticks: {font, color, count: 3, align: 'inner', maxRotation: 0, callback: timeOfDay},
        },
        y: {
          beginAtZero: true,
          suggestedMax: 1,
          grid: {color: () => cssValue('--line'), drawBorder: false, tickLength: 0},
          ticks: {font, color, maxTicksLimit: 4, precision: 0, padding: 8, callback: this.#format},
        },
      },
      plugins: {
        legend: {display: false},
        tooltip: {
          callbacks: {
            title: ([item]) => timeOfDay(item.parsed.x),
            label: (item) => ` ${item.dataset.label}: ${this.#format(item.parsed.y)}`,
          },
        },
      },
    };
  }
}
