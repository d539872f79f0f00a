// A React hook that follows a media element. The package exports this file as it is, as `playmark/react`.

import { useEffect, useRef, useState } from "react";

export function usePlaymark(playmark, content, options) {
  // State and not a ref, because the element may appear or change without this component rendering.
  const [media, setMedia] = useState(null);
  const session = useRef(null);

  // React runs this cleanup before the effect below attaches anything new.
  useEffect(() => {
    return () => {
      if (session.current) session.current.detach();
    };
  }, [playmark, media, content]);

  // After each rendering. For the same title, this only changes the options.
  useEffect(() => {
    if (playmark && media && content) session.current = playmark.attach(media, content, options);
  });

  return setMedia;
}
