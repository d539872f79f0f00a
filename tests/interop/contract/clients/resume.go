// Resumes a film with the Go client of openapi-generator.
package main

import (
	"context"
	"log"
	"os"

	"playmark"
)

func main() {
	configuration := playmark.NewConfiguration()
	configuration.Servers = playmark.ServerConfigurations{{URL: os.Args[1]}}
	playback := playmark.NewAPIClient(configuration).PlaybackAPI
	film := playmark.NewOpenSession("go", "metropolis")
	film.SetDevice("TV")

	tv, _, err := playback.OpenSession(context.Background()).OpenSession(*film).Execute()
	if err != nil || tv.Resume.Get() != nil {
		log.Fatal(err, tv)
	}
	sample := playmark.NewHeartbeat(961_000)
	sample.SetToken(tv.Token)
	sample.SetSeq(1)
	sample.SetElapsedMs(5)
	sample.SetPlayedMs(60_000)
	sample.SetEvent(playmark.PLAYING)
	invalid := playmark.NewHeartbeat(0)
	invalid.SetToken("unknown")
	samples := []playmark.Heartbeat{*sample, *invalid}
	sent, _, err := playback.SendHeartbeats(context.Background()).Heartbeat(samples).Execute()
	if err != nil || sent.Results[0].Result != playmark.STORED {
		log.Fatal(err, sent)
	}
	if sent.Results[1].Problem.Type != "/problems/invalid-token" {
		log.Fatal(sent.Results[1])
	}

	phone, _, err := playback.OpenSession(context.Background()).OpenSession(*film).Execute()
	if err != nil || phone.Resume.Get().ResumePositionMs != 961_000 {
		log.Fatal(err, phone)
	}
}
