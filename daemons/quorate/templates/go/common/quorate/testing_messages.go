//go:build !wasip1

package quorate

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

const bodyBytesMax = 65536

// A SentMessage is a message in a test, with the id that Send has returned.
type SentMessage struct {
	ID string
	Message
}

// An Event is what Emit has appended in a test.
type Event struct{ Topic, Data string }

// A Response is what a test lets the receiver of a message answer. The default outcome is OK.
type Response struct {
	Outcome Outcome
	Status  int
	Headers map[string]string
	Body    []byte
}

// Sent returns the messages that successful calls have sent in a test, the oldest first. Nothing delivers them, and
// only the platform checks whether a target is valid and allowed, and whether the options suit it.
func Sent() []SentMessage { return slices.Clone(world.sent) }

// Events returns the events that successful calls have emitted in a test, the oldest first.
func Events() []Event { return slices.Clone(world.events) }

// Answer calls a handler in a test as RunReply does on the platform, with the reply to the message that has this id.
// It returns the error of that call. Once a handler has succeeded, the message gets no other reply.
func Answer(id string, response Response, handler func(Reply) error) error {
	index := slices.IndexFunc(world.sent, func(sent SentMessage) bool { return sent.ID == id })
	if index < 0 || world.answered[id] {
		return fmt.Errorf("the message %s awaits no reply", id)
	}
	message, body, caller := world.sent[index], response.Body, world.caller
	fields := map[string]string{":id": id, ":target": message.Target, ":tag": message.Tag}
	fields[":outcome"] = string(cmp.Or(response.Outcome, OK))
	if response.Status != 0 {
		fields[":status"] = strconv.Itoa(response.Status)
	}
	if len(body) > bodyBytesMax {
		body, fields[":truncated"] = body[:bodyBytesMax], "1"
	}
	for name, value := range response.Headers {
		fields[strings.ToLower(name)] = value
	}
	world.reply, world.caller = fields, ""
	defer func() { world.reply, world.caller = nil, caller }()
	_, err := Call(withReply(handler), string(body))
	world.answered[id] = err == nil
	return err
}

func replyField(name string) (string, bool) {
	value, found := world.reply[strings.ToLower(name)]
	return value, found
}

// countOutgoing applies the limits that messages and events share.
func countOutgoing(body, rest int) {
	if body > bodyBytesMax {
		fail(fmt.Sprintf("a message or an event has at most %d bytes, not %d", bodyBytesMax, body))
	}
	if world.call != nil {
		if world.call.outgoing++; world.call.outgoing > 256 {
			fail("a call sends and emits at most 256 times")
		}
	}
	countWritten(body + rest)
}

func send(message Message, options []byte) string {
	if len(message.Target) > 2048 || len(options) > 8192 {
		fail("the target of a message has at most 2048 bytes, and its options at most 8192")
	}
	if len(message.Tag) > 1024 {
		fail(fmt.Sprintf("the tag of a message has at most 1024 bytes, not %d", len(message.Tag)))
	}
	texts := []string{message.Target, message.Tag, message.Method, message.Sign, message.Group}
	for _, headers := range []map[string]string{message.Headers, message.SecretHeaders} {
		texts = slices.AppendSeq(slices.AppendSeq(texts, maps.Keys(headers)), maps.Values(headers))
	}
	if !utf8.ValidString(strings.Join(texts, " ")) {
		fail("the target and the options of a message are texts in UTF-8")
	}
	countOutgoing(len(message.Body), len(message.Target)+len(options))
	message.Body = slices.Clone(message.Body)
	message.Headers, message.SecretHeaders = maps.Clone(message.Headers), maps.Clone(message.SecretHeaders)
	id := fmt.Sprintf("00000000-0000-8000-8000-%012x", len(world.sent)+1)
	world.sent = append(world.sent, SentMessage{id, message})
	return id
}

func emit(topic, data string) {
	separates := func(letter rune) bool { return letter == ',' || unicode.IsSpace(letter) || unicode.IsControl(letter) }
	isReserved := slices.Contains([]string{"", "*", "error", "open", "reset"}, topic)
	if isReserved || len(topic) > 200 || !utf8.ValidString(topic) || strings.ContainsFunc(topic, separates) {
		fail("a topic has 1 to 200 bytes without spaces and commas, and is not `*`, `error`, `open` or `reset`")
	}
	countOutgoing(len(data), len(topic))
	if !utf8.ValidString(data) || strings.Contains(data, "\r") {
		fail("the data of an event is UTF-8 without carriage returns")
	}
	world.events = append(world.events, Event{topic, data})
}

func cursor() string { return fmt.Sprintf("0-%d", len(world.events)) }
