// Resumes a film with the types of openapi-typescript, and its client openapi-fetch.
import createClient from "openapi-fetch";
import type { paths } from "./openapi";

export async function resume(baseUrl: string): Promise<number | undefined> {
  const client = createClient<paths>({ baseUrl });
  const body = { profile: "openapi-typescript", content: "metropolis", device: "TV" };
  const tv = await client.POST("/v1/sessions", { body });
  if (!tv.data) throw new Error(tv.error?.detail);
  const { token } = tv.data;
  const sample = { token, seq: 1, elapsed_ms: 5, position_ms: 961_000, played_ms: 60_000, event: "playing" } as const;
  const sent = await client.POST("/v1/heartbeats", { body: [sample, { token: "unknown", position_ms: 0 }] });
  const refused = sent.data?.results[1].problem?.type;
  if (sent.data?.results[0].result !== "stored" || refused !== "/problems/invalid-token") throw new Error(JSON.stringify(sent));
  const path = { profile: "openapi-typescript", content: "metropolis" };
  const point = await client.GET("/v1/profiles/{profile}/resume-points/{content}", { params: { path } });
  return point.data?.resume_position_ms;
}
