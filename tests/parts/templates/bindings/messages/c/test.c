#include "main.c"

#define HOOK_URL "https://example.com/hook"
#define EXPECT_THAT(condition) QUORATE_EXPECT((condition) ? #condition : "false", #condition)

// Starts a test with one word.
static void begin(void) {
    setenv("HOOK_URL", HOOK_URL, true);
    quorate_reset();
    char *cursor = quorate_call(start, "hi");
    QUORATE_EXPECT(cursor, quorate_cursor());
    EXPECT_THAT(quorate_sent(1) && !quorate_sent(2));
}

static void a_word_goes_to_two_targets(void) {
    begin();
    QuorateSent *first = quorate_sent(0), *second = quorate_sent(1);
    EXPECT_THAT(strlen(first->id) == 36 && strcmp(first->id, second->id));
    QUORATE_EXPECT(quorate_format("%s %s %s", first->target, first->body.data, first->options.tag), "relay.shout hi shout");
    QUORATE_EXPECT(quorate_format("%s %s %s", second->target, second->body.data, second->options.tag), HOOK_URL " hi hook");
    EXPECT_THAT(!first->options.at_ms && second->options.at_ms == quorate_now_ms() + 50);
    QUORATE_EXPECT(second->options.method, "PUT");
    QUORATE_EXPECT(second->options.sign, "HOOK_SECRET");
    QUORATE_EXPECT(quorate_header(second->options.headers, "X-Word"), "hi");
    QUORATE_EXPECT(quorate_header(second->options.secret_headers, "Authorization"), "Bearer {HOOK_KEY}");
}

static void replies_become_events(void) {
    begin();
    char *before = quorate_cursor();
    quorate_test.caller = "function:relay";
    QuorateResponse shouted = {.body = quorate_call(shout, quorate_sent(0)->body.data)};
    QuorateResponse missing = {.outcome = QUORATE_REFUSED, .status = 404, .body = "no"};
    QUORATE_EXPECT(quorate_answer(quorate_sent(1), &missing, report), "");
    QUORATE_EXPECT(quorate_answer(quorate_sent(0), &shouted, report), "");
    QUORATE_EXPECT(quorate_answer(quorate_sent(0), &shouted, report), "error: the message awaits no reply");
    QUORATE_EXPECT(quorate_call(report, ""), "error: only the export _reply has a reply");
    EXPECT_THAT(quorate_event(1) && !quorate_event(2) && strcmp(quorate_cursor(), before));
    QUORATE_EXPECT(quorate_event(0)->topic, "hook");
    QUORATE_EXPECT(quorate_event(0)->data, "refused 404 no");
    QUORATE_EXPECT(quorate_event(1)->topic, "shout");
    QUORATE_EXPECT(quorate_event(1)->data, "ok 0 hi!function:relay");
}

static void inspect(void) {
    QuorateReply reply = quorate_reply();
    QUORATE_EXPECT(reply.id, quorate_sent(1)->id);
    QUORATE_EXPECT(reply.target, HOOK_URL);
    QUORATE_EXPECT(quorate_reply_header("RETRY-after"), "3");
    EXPECT_THAT(reply.outcome == QUORATE_UNKNOWN && reply.truncated && reply.body.length == 65536);
    EXPECT_THAT(!quorate_reply_header(":id") && !*quorate_caller());
}

static void a_reply_describes_its_response(void) {
    begin();
    quorate_test.caller = "ada";
    QuorateResponse response = {QUORATE_UNKNOWN, 503, QUORATE_HEADERS({"Retry-After", "3"}), calloc(65537, 1), 65537};
    QUORATE_EXPECT(quorate_answer(quorate_sent(1), &response, inspect), "");
}

// What a call does after `start` and before it fails.
static struct Attempt {
    int emits;
    const char *topic, *data, *header, *tag;
    size_t body;
} attempt;

static void start_and_fail(void) {
    start();
    for (int time = 0; time < attempt.emits; time++) quorate_emit(attempt.topic, attempt.data ? attempt.data : "");
    QuorateOptions options = {.tag = attempt.tag, .headers = QUORATE_HEADERS({attempt.header, "KEY"})};
    quorate_send(HOOK_URL, calloc(attempt.body, 1), attempt.body, &options);
    quorate_fail("no");
}

static void fails(const char *message, struct Attempt what) {
    attempt = what;
    QUORATE_EXPECT(quorate_call(start_and_fail, "ho"), quorate_format("error: %s", message));
    EXPECT_THAT(quorate_sent(1) && !quorate_sent(2) && !quorate_event(0));
}

static void a_failed_call_sends_and_emits_nothing(void) {
    begin();
    char *letters = memset(calloc(65537, 1), 'a', 65536);
    fails("no", (struct Attempt){.emits = 253, .topic = "Zoë", .data = "€\n😀"});
    fails("a call sends and emits at most 256 times", (struct Attempt){.emits = 254, .topic = "a"});
    fails("the call writes over 4194304 bytes to the state", (struct Attempt){.emits = 64, .topic = "a", .data = letters});
    fails("a message or an event has at most 65536 bytes, not 65537", (struct Attempt){.body = 65537});
    fails("the tag of a message has at most 1024 bytes, not 1025", (struct Attempt){.tag = letters + 65536 - 1025});
    fails("the name of a header can't begin with `:`", (struct Attempt){.header = ":sign"});
    for (const char **data = (const char *[]){"a\r", "\xff", "\xe2\x82", "\xe0\x80\x80", "\xed\xa0\x80", NULL}; *data; data++)
        fails("the data of an event is UTF-8 without carriage returns",
              (struct Attempt){.emits = 1, .topic = "a", .data = *data});
    const char *topics[] = {"", "*", "reset", "a,b", "a b", "a\u2003b", "\x7f", "\xff", letters + 65536 - 201, NULL};
    for (const char **topic = topics; *topic; topic++)
        fails("a topic has 1 to 200 bytes without spaces and commas, and is not `*`, `error`, `open` or `reset`",
              (struct Attempt){.emits = 1, .topic = *topic});
}

int main(void) {
    a_word_goes_to_two_targets();
    replies_become_events();
    a_reply_describes_its_response();
    a_failed_call_sends_and_emits_nothing();
    puts("ok");
}
