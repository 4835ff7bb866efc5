package main

import (
	"fmt"
	"os"
	"time"

	q "example.com/relay/quorate"
)

//go:wasmexport start
func exportStart() { q.Run(start) }

//go:wasmexport shout
func exportShout() { q.Run(shout) }

//go:wasmexport _reply
func exportReply() { q.RunReply(report) }

func main() {}

func start(word string) (string, error) {
	q.Send(q.Message{Target: "relay.shout", Body: []byte(word), Tag: "shout"})
	q.Send(q.Message{
		Target:        os.Getenv("HOOK_URL"),
		Body:          []byte(word),
		Tag:           "hook",
		At:            q.Now().Add(50 * time.Millisecond),
		Method:        "PUT",
		Headers:       map[string]string{"X-Word": word},
		SecretHeaders: map[string]string{"Authorization": "Bearer {HOOK_KEY}"},
		Sign:          "HOOK_SECRET",
	})
	return q.Cursor(), nil
}

func shout(word string) (string, error) { return word + "!" + q.Caller(), nil }

func report(reply q.Reply) error {
	q.Emit(reply.Tag, fmt.Sprintf("%s %d %s", reply.Outcome, reply.Status, reply.Body))
	return nil
}
