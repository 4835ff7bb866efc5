package quorate

import (
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A Message is what Send queues. Only the target is required.
type Message struct {
	// Target is an export ("stock.reserve"), a stateful program ("site"), a URL, or a queue ("sqs:shipping"). The
	// setting send_to in function.toml has to allow it.
	Target string
	// Body has up to 64 KiB.
	Body []byte
	// Tag is any text of up to 1024 bytes, which comes back in the reply.
	Tag string
	// At is the time before which the message is not sent.
	At time.Time
	// Method is that of an HTTP request. The default is POST.
	Method string
	// Headers are those of an HTTP request, or the attributes of an SQS message. There is no default Content-Type, and
	// the default Idempotency-Key is the id of the message.
	Headers map[string]string
	// SecretHeaders are HTTP headers whose values are templates such as "Bearer {PAYMENT_KEY}". The platform inserts
	// the variable at each attempt, so its value is never stored.
	SecretHeaders map[string]string
	// Sign is the name of a variable with a Standard Webhooks secret, with which the platform signs each HTTP attempt.
	Sign string
	// Group is the message group of an SQS FIFO queue.
	Group string
}

// Send queues a message, and returns its id. The message leaves only if the call succeeds, and its reply is a later
// call of the export _reply. A call sends and emits at most 256 times.
func Send(message Message) (id string) { return send(message, options(message)) }

// options encodes all but the target and the body as names and values, each of which follows its length.
func options(message Message) (encoded []byte) {
	add := func(name, value string) {
		encoded = append(binary.LittleEndian.AppendUint32(encoded, uint32(len(name))), name...)
		encoded = append(binary.LittleEndian.AppendUint32(encoded, uint32(len(value))), value...)
	}
	addIfSet := func(name, value string) {
		if value != "" {
			add(name, value)
		}
	}
	addHeaders := func(prefix string, headers map[string]string) {
		for _, name := range slices.Sorted(maps.Keys(headers)) {
			if strings.HasPrefix(name, ":") {
				fail("the name of a header can't begin with `:`")
			}
			add(prefix+name, headers[name])
		}
	}
	addIfSet(":tag", message.Tag)
	if at := message.At.Add(time.Millisecond - 1).UnixMilli(); at > 0 {
		add(":at", strconv.FormatInt(at, 10))
	}
	addIfSet(":method", message.Method)
	addIfSet(":sign", message.Sign)
	addIfSet(":group", message.Group)
	addHeaders("", message.Headers)
	addHeaders(":secret:", message.SecretHeaders)
	return encoded
}

// An Outcome says what has become of a message.
type Outcome string

const (
	// OK means that the receiver has executed the message exactly once, or that the HTTP status is 2xx.
	OK Outcome = "ok"
	// Refused means that the message has had no effect.
	Refused Outcome = "refused"
	// Unknown means that the message may or may not have had its effect.
	Unknown Outcome = "unknown"
)

// A Reply is what the export _reply learns about a message.
type Reply struct {
	// ID, Target and Tag are those of the message.
	ID, Target, Tag string
	Outcome         Outcome
	// Status is that of the HTTP response, or 0 if there is none.
	Status int
	// Body is the receiver's output or error, the body of the HTTP response, or the reason why the outcome is unknown.
	Body []byte
	// Truncated says whether the body was cut at 64 KiB.
	Truncated bool
}

// Header returns a header of the HTTP response, whose name can be in any case. It works until the handler returns.
func (Reply) Header(name string) (value string, found bool) {
	if strings.HasPrefix(name, ":") {
		return "", false
	}
	return replyField(name)
}

// RunReply is the body of the export _reply. An error fails the call, which then changes nothing, and the message
// becomes a dead letter for the operator.
func RunReply(handler func(Reply) error) { Run(withReply(handler)) }

func withReply(handler func(Reply) error) func(string) (any, error) {
	field := func(name string) string {
		value, _ := replyField(name)
		return value
	}
	return func(string) (any, error) {
		reply := Reply{ID: field(":id"), Target: field(":target"), Tag: field(":tag"), Body: Input()}
		if reply.ID == "" {
			return nil, errors.New("only the export _reply has a reply")
		}
		reply.Outcome, reply.Truncated = Outcome(field(":outcome")), field(":truncated") != ""
		reply.Status, _ = strconv.Atoi(field(":status"))
		return nil, handler(reply)
	}
}

// Emit appends an event, which followers get only if the call succeeds. A topic has 1 to 200 bytes without spaces and
// commas, and is not "*", "error", "open" or "reset". The data is up to 64 KiB of UTF-8 without carriage returns.
func Emit(topic, data string) { emit(topic, data) }

// Cursor returns the place after the last event, including those of this call. A client that gets it together with
// some data can follow the events from there without missing a change.
func Cursor() string { return cursor() }
