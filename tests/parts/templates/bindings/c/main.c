#include "quorate.h"

static char *keys(char *(*step)(const char *)) {
    char *all = "";
    for (char *key = step(""); key; key = step(key)) all = quorate_format("%s%s", all, key);
    return all;
}

static void start(void) {
    int64_t at_ms = (quorate_now_ms() / 1000 + 1) * 1000, found_ms;
    for (const char *key = "cadb"; *key; key++) quorate_set((char[]){*key, 0}, quorate_format("%600s", "x"), 600);
    if (!quorate_delete("c") || quorate_delete("c") || quorate_get("c").data) quorate_fail("an entry stays");
    quorate_set_alarm("first", at_ms + 3600000);
    quorate_set_alarm("first", at_ms);
    quorate_set_alarm("gone", at_ms);
    quorate_set_alarm("a_second", at_ms + 1);
    if (!quorate_delete_alarm("gone") || quorate_delete_alarm("gone") || quorate_get_alarm("gone", &found_ms))
        quorate_fail("an alarm stays");
    if (!quorate_get_alarm("first", &found_ms) || found_ms != at_ms) quorate_fail("an alarm has not moved");
    size_t value = strlen(quorate_get("a").data), request = strlen(quorate_request());
    quorate_print(quorate_format("%s %s %zu %zu", keys(quorate_next), keys(quorate_previous), value, request));
}

static void ring(void) {
    char *before = quorate_get("rung").data;
    char *after = quorate_format("%s%s(%s)", before ? before : "", quorate_text(), quorate_caller());
    quorate_set("rung", after, strlen(after));
    fprintf(stderr, "rang %s\n", quorate_text());
}

static void rung(void) {
    QuorateBytes value = quorate_get("rung");
    quorate_output(value.data, value.length);
}

QUORATE_EXPORT(start, start)
QUORATE_EXPORT(rung, rung)
QUORATE_EXPORT(_alarm, ring)
