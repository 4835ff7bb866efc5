#include "quorate.h"

static void start(void) {
    char *word = quorate_text();
    quorate_send("relay.shout", word, strlen(word), &(QuorateOptions){.tag = "shout"});
    QuorateOptions hook = {
        .tag = "hook",
        .at_ms = quorate_now_ms() + 50,
        .method = "PUT",
        .headers = QUORATE_HEADERS({"X-Word", word}),
        .secret_headers = QUORATE_HEADERS({"Authorization", "Bearer {HOOK_KEY}"}),
        .sign = "HOOK_SECRET",
    };
    quorate_send(quorate_variable("HOOK_URL"), word, strlen(word), &hook);
    quorate_print(quorate_cursor());
}

static void control(void) {
    QuoratePart odd = {.secret = "HOOK_ODD"};
    QuorateOptions parts = {
        .target_parts = QUORATE_PARTS({quorate_variable("HOOK_URL")}, {"&secret="}, odd),
        .body_parts = QUORATE_PARTS({"{\"word\":\""}, {quorate_text()}, {"\",\"secret\":\""}, odd, {"\"}"}),
        .headers = QUORATE_HEADERS({"Content-Type", "application/json"},
                                   {"X-Secret", .parts = QUORATE_PARTS({"<"}, {.secret = "HOOK_KEY"}, odd, {">"})}),
        .timeout_ms = 1000,
        .tag = "parts",
    };
    quorate_send(NULL, NULL, 0, &parts);
    int64_t now_ms = quorate_now_ms();
    quorate_send("relay.shout", "", 0, &(QuorateOptions){.deadline_ms = now_ms - 1000, .tag = "late"});
    quorate_cancel(quorate_send("relay.shout", "cancelled", 9, &(QuorateOptions){.at_ms = now_ms + 50, .tag = "delayed"}));
    quorate_send("relay.shout", "kept", 4, &(QuorateOptions){.at_ms = now_ms + 100, .tag = "delayed"});
    quorate_print(quorate_cursor());
}

static void shout(void) {
    char *word = quorate_text();
    if (strcmp(word, "mistake") == 0) __builtin_trap();
    quorate_print(quorate_format("%s!%s", word, quorate_caller()));
}

static void report(void) {
    QuorateReply reply = quorate_reply();
    char *data = quorate_format("%s %d %s", quorate_outcome_name(reply.outcome), reply.status, reply.body.data);
    quorate_emit(reply.tag, reply.kind ? quorate_format("%s (%s)", data, reply.kind) : data);
}

QUORATE_EXPORT(start, start)
QUORATE_EXPORT(control, control)
QUORATE_EXPORT(shout, shout)
QUORATE_EXPORT(_reply, report)
