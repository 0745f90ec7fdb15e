// The list of the revisions that have changed a key or a prefix.

import { useLayoutEffect, useMemo } from "./lib/hooks.js";
import { call } from "./api.js";
import { useLoad } from "./ui.js";

/** @import { Revision } from "./api.js" */
/** @import { Bytes } from "./text.js" */

/**
 * Page is a page of the route history, as in history.go.
 * @typedef {{items?: Revision[], early?: Revision[], next?: string, done?: number, total?: number, partial?: boolean, cut?: boolean,
 *   compacted?: string, oldest: string, current: string, searched: string}} Page
 */

/**
 * Known contains all revisions from last.searched up to first.current. first is the newest page, and last the oldest one.
 * @typedef {{items: Revision[], early: Revision[], first: Page, last: Page}} Known
 */

const step = 25;

/** @param {Page} page @returns {Known} */
const knownOf = (page) => ({ items: page.items ?? [], early: page.early ?? [], first: page, last: page });

/**
 * Adds the revisions after the known ones. If they are more than want, they replace the known ones.
 * @param {Known} known @param {number} want @param {(query: object) => Promise<Page>} ask @returns {Promise<Known>}
 */
async function withNewer(known, want, ask) {
  const since = known.first.current, first = await ask({ since });
  if (first.oldest !== known.first.oldest) return knownOf(await ask({})); // a compaction has removed revisions
  let { items, last } = knownOf(first);
  while (last.next && items.length < want) {
    last = await ask({ since, cursor: last.next });
    items = [...items, ...(last.items ?? [])];
  }
  return last.next || last.cut ? { items, early: [], first, last } : { ...known, items: [...items, ...known.items], first };
}

/** Drops the revisions after the first want ones. @param {Known} known @param {number} want @returns {Known} */
function shortened(known, want) {
  if (known.items.length <= 2 * want) return known;
  const searched = known.items[want].revision;
  return { ...known, items: known.items.slice(0, want), last: { ...known.last, searched, next: btoa(searched), cut: false, compacted: undefined } };
}

/**
 * Loads the newest revisions, like useList. It keeps what it has found, and then asks only for newer and for older
 * revisions, because a search in a long history is slow. early contains revisions that the search has not reached yet.
 * @param {Bytes} key @param {boolean} prefix @param {unknown} again
 */
export function useHistory(key, prefix, again) {
  const state = useMemo(() => ({ want: step, known: /** @type {Known | null} */ (null) }), [key, prefix]);
  const result = useLoad(key, async (signal) => {
    const ask = (/** @type {object} */ query) => call("history", { key: btoa(key), prefix, ...query }, signal);
    const { want } = state;
    let known = state.known ? await withNewer(state.known, want, ask) : knownOf(await ask({}));
    if (state.known && known.last.next && known.items.length < want) {
      /** @type {Page} */
      const last = await ask({ cursor: known.last.next });
      known = { ...known, items: [...known.items, ...(last.items ?? [])], last };
    }
    const { items, early, first, last } = (state.known = shortened(known, want));
    const searching = Boolean(last.next) && items.length < want;
    return {
      items: items.slice(0, want), more: !searching && (Boolean(last.next) || items.length > want), searching, done: last.done,
      early: searching || last.cut ? early.filter((r) => BigInt(r.revision) <= BigInt(last.searched)) : [],
      total: first.total ?? 0, partial: first.partial ?? false, cut: last.cut ?? false, compacted: last.compacted, at: Date.now(),
    };
  }, { gentle: true, again });
  useLayoutEffect(() => {
    if (result.data?.searching) result.reload();
  }, [result.data]);
  function showMore() {
    state.want += step;
    result.reload();
  }
  return { ...result, showMore };
}
