// Draws the dots and lines of the map; see map_canvas.py. Text of the ledger is only ever bound as
// text or as an attribute's value.
const MARGIN = 24;
const REACH = 22; // how many pixels beside a twin a finger may land
const ZOOM_MAX = 400;
const LAND_PIXELS_PER_KM_MAX = 25; // closer than that, a coast would lie visibly in the wrong spot
const NAMES_MAX = 40;
const PILE = 2; // dots that are at most so many pixels apart look like one
const ARROWS = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] };

export default {
  template: `
    <div class="map">
      <svg ref="svg" tabindex="0" role="application" :class="{ zoomed: zoom > 1, over: hovered >= 0, globe: hasLand, past }"
           aria-label="Map. The arrow keys choose a twin; plus and minus zoom."
           @pointerdown="press" @pointermove="move" @pointerup="release" @pointercancel="cancel"
           @pointerleave="hovered = -1" @wheel="wheel" @keydown="key">
        <path v-if="hasLand" class="land" :d="land.outlines" :transform="landTransform" />
        <template v-for="{ text, at } in names.towns">
          <path class="town" :d="'M' + at + 'h0'" />
          <text class="town" :x="at[0]" :y="at[1] - 6">{{ text }}</text>
        </template>
        <path class="route" :d="stretches.map((points) => 'M' + points.join('L') + 'h0').join('')" />
        <path v-if="stretches.length" class="start" :d="'M' + stretches[0][0] + 'h0'" />
        <path class="links" :d="links.map(segment).join('')" />
        <path v-for="(ends, n) in lines" class="line" :d="segment(ends)" :data-twin="ids[dots.length + n]"
              :style="{ stroke: colours[dots.length + n], strokeWidth: 1.25 + 1.5 * radius * (widths[n] ?? 0) }" />
        <template v-for="n in order" :key="n">
          <circle v-if="centres[n]" :class="{ plain: !colours[n] }" :data-twin="ids[n]"
                  :cx="centres[n][0]" :cy="centres[n][1]" :r="marked.has(n) ? radius + 3.5 : radius"
                  :style="{ fill: colours[n] }" />
        </template>
        <template v-for="n in marks">
          <rect v-if="n >= dots.length && centres[n]" class="mark" :x="centres[n][0] - 3.5" :y="centres[n][1] - 3.5"
                width="7" height="7" :style="{ fill: colours[n] }" />
        </template>
        <g v-for="n in unknown.filter((n) => centres[n])" :data-unknown="ids[n]" :transform="'translate(' + centres[n] + ')'">
          <circle r="11" /><text y="5">?</text>
        </g>
        <g v-for="n in troubled.filter((n) => centres[n])" :key="n" :data-troubled="ids[n]"
           :transform="'translate(' + centres[n] + ')'">
          <path class="trouble" d="M0-14L13 9H-13z" /><path class="exclamation" d="M0-5v5m0 5h0" />
        </g>
        <text v-for="{ text, at, n } in names.twins" :class="{ trouble: flagged.has(n) }"
              :x="at[0]" :y="at[1] + 23">{{ text }}</text>
        <text v-for="pile in piles" class="pile" :x="centres[pile[0]][0]" :y="centres[pile[0]][1] - 16">×{{ pile.length }}</text>
        <circle v-if="centres[chosen]" class="ring" :cx="centres[chosen][0]" :cy="centres[chosen][1]" :r="radius + 9" />
      </svg>
      <div v-if="centres[hovered]" class="map-tip" :style="tip"><b>{{ ids[hovered] }}</b> {{ labels[hovered] }}
        <div v-if="pileOf(hovered)">{{ pileOf(hovered).length }} twins are here. Click for the next.</div>
      </div>
      <div v-if="land" class="map-foot">
        <span class="ruler" :style="{ width: ruler.pixels + 'px' }">{{ ruler.text }}</span><span>{{ land.credit }}</span>
      </div>
      <div class="map-spoken" aria-live="polite">{{ ids[chosen] }}</div>
      <div class="map-zoom">
        <button type="button" class="button" aria-label="Zoom in" @click="zoomBy(2)">+</button>
        <button type="button" class="button" aria-label="Zoom out" :disabled="zoom <= zoomMin" @click="zoomBy(0.5)">−</button>
      </div>
    </div>`,
  props: { ids: Array, dots: Array, lines: Array, links: Array, marks: Array, extent: Array, land: Object },
  emits: ["ready", "choose"],
  data: () => ({
    size: [600, 400], zoom: 1, middle: [0, 0], chosen: -1, hovered: -1,
    colours: [], widths: [], labels: [], moved: null, troubled: [], unknown: [], route: [], past: false,
  }),
  computed: {
    marked() {
      return new Set(this.marks);
    },
    flagged() {
      return new Set(this.troubled);
    },
    order() {
      // Large dots first, so that they hide no small one.
      return [...this.dots.keys()].sort((a, b) => this.marked.has(b) - this.marked.has(a));
    },
    piles() {
      const points = this.moved ?? this.dots, near = PILE / this.unit, piles = [];
      points.forEach((point, n) => {
        if (!point) return;
        const pile = piles.find(([first]) => point.every((part, axis) => Math.abs(part - points[first][axis]) <= near));
        pile ? pile.push(n) : piles.push([n]);
      });
      return piles.filter((pile) => pile.length > 1);
    },
    fitted() {
      const margin = this.dots.length <= NAMES_MAX ? 2.5 * MARGIN : MARGIN;
      const fit = (axis) => Math.max(this.size[axis] - 2 * margin, 1) / Math.max(this.extent[axis], 0.01);
      return Math.min(fit(0), fit(1));
    },
    unit() {
      return this.zoom * this.fitted;
    },
    zoomMin() {
      return this.land ? Math.min(1, Math.max(...this.size) / (2 * this.land.reach * this.fitted)) : 1;
    },
    hasLand() {
      return Boolean(this.land) && this.unit / this.land.km < LAND_PIXELS_PER_KM_MAX;
    },
    landTransform() {
      return `translate(${this.onScreen(this.land.origin)}) scale(${this.land.step.map((part) => part * this.unit)})`;
    },
    ruler() {
      const most = (120 * this.land.km) / this.unit, power = 10 ** Math.floor(Math.log10(most));
      const km = power * [5, 2, 1].find((factor) => factor * power <= most * 1.001);
      const text = km < 1 ? `${+(1000 * km).toPrecision(1)} m` : `${km.toLocaleString("en")} km`;
      return { pixels: (km * this.unit) / this.land.km, text };
    },
    stretches() {
      return this.route.filter((points) => points.length).map((points) => points.map(this.onScreen));
    },
    names() {
      // The chosen twin and marked ones first, then the others, then the largest towns: each only where there is room.
      const taken = this.piles.map(([n]) => [this.centres[n][0], this.centres[n][1] - 20, 10]);
      const fits = ({ text, at: [x, y] }, below, room) => {
        const box = [x, y + below, 3.4 * text.length + room];
        if (x < 0 || y < 0 || x > this.size[0] || y > this.size[1]) return false;
        if (taken.some(([ox, oy, half]) => Math.abs(ox - x) < half + box[2] && Math.abs(oy - box[1]) < 13 + room)) return false;
        return taken.push(box);
      };
      const first = [this.chosen, ...this.troubled, ...this.unknown].slice(0, NAMES_MAX);
      const wanted = [...first, ...(this.dots.length <= NAMES_MAX ? this.order : [])];
      const named = [...new Set(wanted)].filter((n) => this.centres[n]).map((n) => ({ n, text: this.ids[n], at: this.centres[n] }));
      const twins = named.filter((each) => fits(each, 19, 0));
      taken.push(...named.map(({ at }) => [...at, 0]));
      const towns = (this.land?.towns ?? []).map(([text, point]) => ({ text, at: this.onScreen(point) }));
      return { twins, towns: towns.filter((each) => fits(each, -10, 16)).slice(0, (this.size[0] * this.size[1]) / 16000) };
    },
    radius() {
      const room = Math.sqrt((this.size[0] * this.size[1] * this.zoom) / this.dots.length);
      return Math.max(3, Math.min(8, room / 12));
    },
    centres() {
      const dots = (this.moved ?? this.dots).map((point) => point && this.onScreen(point));
      const between = ([a, b]) => dots[a] && dots[b] && dots[a].map((part, axis) => (part + dots[b][axis]) / 2);
      return [...dots, ...this.lines.map(between)];
    },
    tip() {
      const [x, y] = this.centres[this.hovered];
      return { left: `${x}px`, top: `${y + 16}px`, translate: `${(-100 * x) / this.size[0]}% ${y < 76 ? 0 : "calc(-100% - 32px)"}` };
    },
  },
  mounted() {
    this.fingers = new Map();
    this.observer = new ResizeObserver(([{ contentRect }]) => (this.size = [contentRect.width, contentRect.height]));
    this.observer.observe(this.$el);
    this.$emit("ready");
  },
  unmounted() {
    this.observer.disconnect();
  },
  methods: {
    onScreen(point) {
      return point.map((part, axis) => this.size[axis] / 2 + (part - this.middle[axis]) * this.unit);
    },
    paint(colours, widths, labels, moved) {
      Object.assign(this, { colours, widths, labels, moved: moved && Object.freeze(moved) });
    },
    overlay(layers) {
      Object.assign(this, layers);
    },
    encircle(n) {
      this.chosen = n;
      const centre = this.centres[n];
      if (centre?.some((part, axis) => part < 0 || part > this.size[axis])) {
        this.pan(centre.map((part, axis) => this.size[axis] / 2 - part));
      }
    },
    choose(n) {
      if (n < 0) return;
      this.encircle(n);
      this.$emit("choose", n);
    },
    segment([a, b]) {
      return this.centres[a] && this.centres[b] ? `M${this.centres[a]}L${this.centres[b]}` : "";
    },
    pan(pixels) {
      this.middle = this.middle.map((part, axis) => {
        const limit = (this.extent[axis] / 2) * Math.max(0, 1 - 1 / this.zoom ** 2);
        return Math.max(-limit, Math.min(limit, part - pixels[axis] / this.unit));
      });
    },
    zoomBy(factor, fixed = this.centres[this.chosen] || this.size.map((part) => part / 2)) {
      const before = this.zoom;
      this.zoom = Math.max(this.zoomMin, Math.min(ZOOM_MAX, before * factor));
      this.pan(fixed.map((part, axis) => (part - this.size[axis] / 2) * (1 - this.zoom / before)));
    },
    point(event) {
      const box = this.$refs.svg.getBoundingClientRect();
      return [event.clientX - box.left, event.clientY - box.top];
    },
    cheapest(cost, most = Infinity) {
      let best = -1;
      this.centres.forEach((centre, n) => {
        const each = centre ? cost(centre, n) : Infinity;
        if (each < most) [best, most] = [n, each];
      });
      return best;
    },
    nearest([x, y]) {
      return this.cheapest(([cx, cy], n) => {
        if (this.flagged.has(n)) return Math.hypot(x - cx, y - cy) - 6; // it is drawn on top
        if (n < this.dots.length || this.marked.has(n)) return Math.hypot(x - cx, y - cy);
        const [[ax, ay], [bx, by]] = this.lines[n - this.dots.length].map((end) => this.centres[end]);
        const along = ((x - ax) * (bx - ax) + (y - ay) * (by - ay)) / ((bx - ax) ** 2 + (by - ay) ** 2 || 1);
        const part = Math.max(0, Math.min(1, along));
        return Math.hypot(x - ax - part * (bx - ax), y - ay - part * (by - ay)) + this.radius + 2;
      }, REACH);
    },
    press(event) {
      this.$refs.svg.setPointerCapture(event.pointerId);
      this.travelled = this.fingers.size ? Infinity : 0;
      this.fingers.set(event.pointerId, this.point(event));
    },
    move(event) {
      const [now, before] = [this.point(event), this.fingers.get(event.pointerId)];
      this.hovered = before ? -1 : this.nearest(now);
      if (!before) return;
      const distance = (a, b) => Math.hypot(a[0] - b[0], a[1] - b[1]);
      const other = [...this.fingers.values()].find((each) => each !== before);
      this.fingers.set(event.pointerId, now);
      this.travelled += distance(now, before);
      if (other) this.zoomBy((distance(now, other) + 1) / (distance(before, other) + 1), other);
      else this.pan([now[0] - before[0], now[1] - before[1]]);
    },
    release(event) {
      if (!this.fingers.delete(event.pointerId) || this.travelled >= 6) return;
      const n = this.nearest(this.point(event)), pile = this.pileOf(n);
      this.hovered = pile?.includes(this.chosen) ? pile[(pile.indexOf(this.chosen) + 1) % pile.length] : n;
      this.choose(this.hovered);
    },
    pileOf(n) {
      return this.piles.find((pile) => pile.includes(n));
    },
    cancel(event) {
      this.fingers.delete(event.pointerId);
    },
    wheel(event) {
      if (!event.ctrlKey && this.zoom <= 1) return; // the page scrolls
      event.preventDefault();
      this.zoomBy(Math.exp(-event.deltaY / 300), this.point(event));
    },
    key(event) {
      if (event.ctrlKey || event.altKey || event.metaKey) return;
      const factor = { "+": 2, "=": 2, "-": 0.5 }[event.key];
      const arrow = ARROWS[event.key];
      if (!factor && !arrow) return;
      event.preventDefault();
      if (factor) return this.zoomBy(factor);
      const from = this.centres[this.chosen];
      const [x, y] = from || this.size.map((part) => part / 2);
      const next = this.cheapest(([cx, cy], n) => {
        if (!from) return Math.hypot(cx - x, cy - y);
        const ahead = (cx - x) * arrow[0] + (cy - y) * arrow[1];
        const aside = Math.abs((cx - x) * arrow[1] + (cy - y) * arrow[0]);
        // Twins in the same spot follow each other in the order of the list.
        const passed = ahead || aside ? ahead <= 0 : (n - this.chosen) * (arrow[0] + arrow[1]) <= 0;
        return passed ? Infinity : ahead + 2 * aside + Math.abs(n - this.chosen) / 1e6;
      });
      this.choose(next);
    },
  },
};
