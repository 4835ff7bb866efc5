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

static void shout(void) { quorate_print(quorate_format("%s!%s", quorate_text(), quorate_caller())); }

static void report(void) {
    QuorateReply reply = quorate_reply();
    quorate_emit(reply.tag, quorate_format("%s %d %s", quorate_outcome_name(reply.outcome), reply.status, reply.body.data));
}

QUORATE_EXPORT(start, start)
QUORATE_EXPORT(shout, shout)
QUORATE_EXPORT(_reply, report)
