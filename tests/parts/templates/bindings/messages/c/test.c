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
    const char *topic, *data, *header, *tag, *secret;
    size_t body;
    int cancels, timeout_ms;
} attempt;

static void start_and_fail(void) {
    start();
    for (int time = 0; time < attempt.emits; time++) quorate_emit(attempt.topic, attempt.data ? attempt.data : "");
    QuorateOptions options = {.tag = attempt.tag, .headers = QUORATE_HEADERS({attempt.header, "KEY"})};
    options.timeout_ms = attempt.timeout_ms;
    options.body_parts = attempt.secret ? QUORATE_PARTS({.secret = attempt.secret}) : NULL;
    for (int time = 0; time < attempt.cancels; time++) quorate_cancel(quorate_sent(1)->id);
    quorate_send(HOOK_URL, calloc(attempt.body, 1), attempt.body, &options);
    quorate_fail("no");
}

static void fails(const char *message, struct Attempt what) {
    attempt = what;
    QUORATE_EXPECT(quorate_call(start_and_fail, "ho"), quorate_format("error: %s", message));
    EXPECT_THAT(quorate_sent(1) && !quorate_sent(1)->cancelled && !quorate_sent(2) && !quorate_event(0));
}

static void a_failed_call_sends_and_emits_nothing(void) {
    begin();
    char *letters = memset(calloc(65537, 1), 'a', 65536);
    fails("no", (struct Attempt){.emits = 253, .topic = "Zoë", .data = "€\n😀"});
    fails("a call sends and emits at most 256 times", (struct Attempt){.emits = 254, .topic = "a"});
    fails("the call writes over 4194304 bytes to the state", (struct Attempt){.emits = 64, .topic = "a", .data = letters});
    fails("a message or an event has at most 65536 bytes, not 65537", (struct Attempt){.body = 65537});
    fails("the tag of a message has at most 1024 bytes, not 1025", (struct Attempt){.tag = letters + 65536 - 1025});
    fails("a call sends and emits at most 256 times", (struct Attempt){.cancels = 254});
    fails("only an HTTP request can have a timeout, of 1 to 900000 milliseconds", (struct Attempt){.timeout_ms = 900001});
    for (const char **name = (const char *[]){"", "A 0", "Ä", NULL}; *name; name++)
        fails("the name of a secret consists of letters, digits and `_`", (struct Attempt){.secret = *name});
    fails("the name of a header can't begin with `:`", (struct Attempt){.header = ":sign"});
    for (const char **data = (const char *[]){"a\r", "\xff", "\xe2\x82", "\xe0\x80\x80", "\xed\xa0\x80", NULL}; *data; data++)
        fails("the data of an event is UTF-8 without carriage returns",
              (struct Attempt){.emits = 1, .topic = "a", .data = *data});
    const char *topics[] = {"", "*", "reset", "a,b", "a b", "a\u2003b", "\x7f", "\xff", letters + 65536 - 201, NULL};
    for (const char **topic = topics; *topic; topic++)
        fails("a topic has 1 to 200 bytes without spaces and commas, and is not `*`, `error`, `open` or `reset`",
              (struct Attempt){.emits = 1, .topic = *topic});
}

// Writes each text in brackets, and each secret without them.
static char *shown(const QuoratePart *parts) {
    char *all = "";
    for (; parts && (parts->text || parts->secret); parts++)
        all = parts->text ? quorate_format("%s[%s]", all, parts->text) : quorate_format("%s %s ", all, parts->secret);
    return all;
}

static void a_test_sees_where_each_secret_stands(void) {
    begin();
    quorate_call(control, "Zoë");
    QuorateOptions options = quorate_sent(2)->options;
    QUORATE_EXPECT(quorate_sent(2)->target, HOOK_URL "&secret=");
    QUORATE_EXPECT(shown(options.target_parts), "[" HOOK_URL "&secret=] HOOK_ODD ");
    QUORATE_EXPECT(shown(options.body_parts), "[{\"word\":\"Zoë\",\"secret\":\"] HOOK_ODD [\"}]");
    QUORATE_EXPECT(shown(quorate_header_parts(options.headers, "x-secret")), "[<] HOOK_KEY  HOOK_ODD [>]");
    EXPECT_THAT(!quorate_header_parts(options.headers, "Content-Type") && !quorate_header(options.headers, ":insert"));
    EXPECT_THAT(options.timeout_ms == 1000 && quorate_sent(3)->options.deadline_ms == quorate_now_ms() - 1000);
}

static void only_a_message_whose_time_has_not_come_is_cancelled(void) {
    begin();
    quorate_call(control, "");
    quorate_test.now_ms += 100;
    for (size_t index = 0; quorate_sent(index); index++) {
        quorate_cancel(quorate_sent(index)->id);
        EXPECT_THAT(quorate_sent(index)->cancelled == (index == 4));
    }
    QUORATE_EXPECT(quorate_answer(quorate_sent(4), &(QuorateResponse){0}, report), "error: the message awaits no reply");
}

static const char *reported(const char *target, const char *method, QuorateResponse response) {
    quorate_reset();
    quorate_send(target, "", 0, &(QuorateOptions){.tag = "reply", .method = method});
    QUORATE_EXPECT(quorate_answer(quorate_sent(0), &response, report), "");
    return quorate_event(0)->data;
}

static void a_reply_has_the_outcome_and_the_kind_that_the_platform_would_give_it(void) {
    QUORATE_EXPECT(reported(HOOK_URL, NULL, (QuorateResponse){.status = 204}), "ok 204 ");
    QUORATE_EXPECT(reported(HOOK_URL, NULL, (QuorateResponse){.status = 303}), "unknown 303 ");
    QUORATE_EXPECT(reported(HOOK_URL, NULL, (QuorateResponse){.status = 429}), "unknown 429 ");
    QUORATE_EXPECT(reported(HOOK_URL, "get", (QuorateResponse){.status = 302}), "refused 302 ");
    QuorateResponse late = {.outcome = QUORATE_UNKNOWN, .status = 404, .kind = "deadline"};
    QUORATE_EXPECT(reported(HOOK_URL, NULL, late), "unknown 404  (deadline)");
    QUORATE_EXPECT(reported("relay.shout", NULL, (QuorateResponse){.outcome = QUORATE_REFUSED}), "refused 0  (failed)");
}

int main(void) {
    a_word_goes_to_two_targets();
    replies_become_events();
    a_reply_describes_its_response();
    a_failed_call_sends_and_emits_nothing();
    a_test_sees_where_each_secret_stands();
    only_a_message_whose_time_has_not_come_is_cancelled();
    a_reply_has_the_outcome_and_the_kind_that_the_platform_would_give_it();
    puts("ok");
}
