import { useEffect, useState } from "react";
import { Playmark } from "playmark";
import { Home } from "./Home";
import { Player } from "./Player";
import { shows } from "./catalogue";
import { usePlayback } from "./usePlayback";

const PROFILES = ["ada", "ben"];

export function App() {
  const [profile, setProfile] = useState(() => localStorage.getItem("profile") ?? "ada");
  // After a reload, the next viewing must not go into another profile's history.
  useEffect(() => localStorage.setItem("profile", profile), [profile]);
  return (
    <>
      <header>
        <h1>Shows</h1>
        <nav aria-label="Profiles">
          {PROFILES.map((name) => (
            <button key={name} aria-pressed={name === profile} onClick={() => setProfile(name)}>
              {name[0]?.toUpperCase() + name.slice(1)}
            </button>
          ))}
        </nav>
      </header>
      {/* With a key, nothing of one viewer stays on the screen of the next. */}
      <Screen key={profile} profile={profile} />
    </>
  );
}

function Screen({ profile }: { profile: string }) {
  const playmark = useProfile(profile);
  const [show, setShow] = useState(shows[0]);
  const [playback, play] = usePlayback();
  if (!playmark) return null;
  if (playback) return <Player playmark={playmark} playback={playback} onPlay={play} />;
  return <Home playmark={playmark} show={show} onShow={setShow} onPlay={play} />;
}

/**
 * One `Playmark` for as long as the profile is signed in. `useMemo` would not do: strict mode runs each cleanup
 * once on mount, and would keep using the closed instance.
 */
function useProfile(profile: string) {
  const [playmark, setPlaymark] = useState<Playmark>();
  useEffect(() => {
    const created = new Playmark({ profile, device: "Browser", servers: [location.origin] });
    created.addEventListener("problem", ({ detail }) => console.warn("playmark", detail));
    setPlaymark(created);
    return () => void created.close();
  }, [profile]);
  return playmark;
}
