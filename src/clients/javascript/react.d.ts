import type { AttachOptions, Media, Playmark, Session } from "./playmark.js";

/**
 * Tracks the media element you pass `ref` to. `session` is `null` while the element, `Playmark` or
 * title is missing. Options take effect when their values change.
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
