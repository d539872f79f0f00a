// Resumes a film with the TypeScript client of openapi-generator.
import { Configuration, PlaybackApi } from "./client";

export async function resume(basePath: string): Promise<number | undefined> {
  const playback = new PlaybackApi(new Configuration({ basePath }));
  const openSession = { profile: "typescript", content: "metropolis", device: "TV" };
  const { token } = await playback.openSession({ openSession });
  const sample = { token, seq: 1, elapsedMs: 5, positionMs: 961_000, playedMs: 60_000, event: "playing" } as const;
  const { results } = await playback.sendHeartbeats({ heartbeat: [sample, { token: "unknown", positionMs: 0 }] });
  const refused = results[1].problem?.type;
  if (results[0].result !== "stored" || refused !== "/problems/invalid-token") throw new Error(JSON.stringify(results));
  const phone = await playback.openSession({ openSession });
  return phone.resume?.resumePositionMs;
}
