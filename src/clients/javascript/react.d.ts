import type { AttachOptions, Media, Playmark, Session } from "./playmark.js";

/**
 * Tracks the media element you pass `ref` to. `session` is `null` while the element, `Playmark` or
 * title is missing. Options take effect when their values change, and removing one restores its default.
 * However, a stored `series`, `next` or `state` persists, and `incognito` stays on until you pass `false`
 * or change the title.
 *
 * If React replaces the element, a new session continues from the current position. The element or title may
 * be missing for up to 3 s, and the title for longer if the element keeps playing. After that, or if the
 * component remounts, the title reopens at its resume point, or at `start_ms` if you still pass it.
 *
 * ```tsx
 * const { ref, session } = usePlaymark(playmark, "metropolis", { series: "silent films" });
 * return <video ref={ref} src="/metropolis.mp4" controls />;
 * ```
 */
export function usePlaymark(
  playmark: Playmark | null | undefined,
  content: string | null | undefined,
  options?: AttachOptions,
): { ref: (media: Media | null) => void; session: Session | null };
