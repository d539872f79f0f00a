// Plays a title with AVPlay on Samsung televisions, and resumes where the viewer stopped.

const { avplay } = webapis;

/** The members and events of a media element that Playmark needs. Create one for each title. */
class AvplayMedia {
  seeking = false;
  ended = false;
  playbackRate = 1;
  #listeners = {};

  addEventListener(name, listener) {
    this.#listeners[name] = listener;
  }

  removeEventListener(name) {
    delete this.#listeners[name];
  }

  /** AVPlay has no events for `play` and `pause`, so call this with them. */
  fire(name) {
    this.#listeners[name]?.();
  }

  get paused() {
    return avplay.getState() !== "PLAYING";
  }

  get readyState() {
    return ["PLAYING", "PAUSED"].includes(avplay.getState()) ? 4 : 0;
  }

  get duration() {
    return this.readyState ? avplay.getDuration() / 1000 : NaN;
  }

  get currentTime() {
    return this.readyState ? avplay.getCurrentTime() / 1000 : 0;
  }

  set currentTime(time) {
    this.seeking = true;
    this.fire("seeking");
    const end = () => {
      this.seeking = false;
      this.fire("seeked");
    };
    avplay.seekTo(time * 1000, end, end);
  }
}

export function play(playmark, url, content, options) {
  const media = new AvplayMedia();
  playmark.attach(media, content, options);
  avplay.open(url);
  avplay.setDisplayRect(0, 0, 1920, 1080);
  avplay.setListener({
    oncurrentplaytime: () => media.fire("timeupdate"),
    onerror: () => media.fire("error"),
    onstreamcompleted() {
      media.ended = true;
      media.fire("ended");
    },
  });
  avplay.prepareAsync(() => {
    avplay.play();
    media.fire("play");
  });
  return media;
}
