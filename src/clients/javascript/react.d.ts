import type { AttachOptions, Playmark } from "./playmark.js";

/**
 * Follows a media element, and returns its `ref`. Waits while there is no element, `Playmark` or title.
 *
 * ```tsx
 * const ref = usePlaymark(playmark, "metropolis", { series: "silent films" });
 * return <video ref={ref} src="/metropolis.mp4" controls />;
 * ```
 */
export function usePlaymark(
  playmark: Playmark | null | undefined,
  content: string | null | undefined,
  options?: AttachOptions,
): (media: HTMLMediaElement | null) => void;
