// The parts of `scenarios.js` that import packages. `tests/run browser` bundles this file.

import { createElement, StrictMode, useEffect } from "react";
import { flushSync } from "react-dom";
import { createRoot } from "react-dom/client";
import { usePlaymark } from "playmark/react";

export { play as playWithHls } from "../../../docs/examples/web/hls.js";

/** Mounts a component that plays the page's title with the hook. `render` returns its element, if it has attributes. */
export function mountPlayer(page) {
  const container = document.body.appendChild(document.createElement("div"));
  const root = createRoot(container);
  return {
    render(options, attributes) {
      const player = createElement(Player, { page, options, attributes });
      flushSync(() => root.render(createElement(StrictMode, null, player)));
      return container.firstChild;
    },
    unmount: () => root.unmount(),
  };
}

function Player({ page, options, attributes }) {
  const { ref, session } = usePlaymark(page.playmark, page.content, options);
  useEffect(() => {
    page.session = session;
    session?.addEventListener("resume", ({ detail }) => page.resumes.push(detail));
  }, [session]);
  return attributes ? createElement("video", { ref, muted: true, preload: "auto", ...attributes }) : null;
}
