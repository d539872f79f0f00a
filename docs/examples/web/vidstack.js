// Connects a Vidstack player, and lets it remember volume and speed but not the position.

import { LocalMediaStorage } from "vidstack";

export function connect(playmark, player, content, options) {
  // With the `storage` attribute, Vidstack would resume by itself, and the SDK would take that for the viewer's seek.
  player.storage = new (class extends LocalMediaStorage {
    async getTime() {
      return null;
    }
  })();
  player.addEventListener("provider-setup", ({ detail }) => playmark.attach(detail.video, content, options));
}
