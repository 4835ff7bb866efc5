// A stand-in for the platform, which keeps everything in memory. quorate.h includes it outside WebAssembly.
//
// Tests use `quorate_reset`, `quorate_call`, `quorate_advance` and `QUORATE_EXPECT`. They can set `quorate_test.caller`
// and `quorate_test.now_ms`, and variables with `setenv`.
#pragma once

#include <setjmp.h>

#define QUORATE_EXPORT(name, function) \
    void quorate_export_##name(void) { function(); }

// Ends the test program unless two strings are equal.
#define QUORATE_EXPECT(found, expected) quorate_expect(found, expected, __FILE__, __LINE__)

// A list of keys and values in their order. A change copies a part of it, so a failed call can return to the old one.
typedef struct QuorateEntry {
    QuorateBytes key, value;
    const struct QuorateEntry *next;
} QuorateEntry;

// It is weak, so that all source files share it.
__attribute__((weak)) struct QuorateTest {
    const char *caller;
    int64_t now_ms;
    const QuorateEntry *entries, *alarms;
    QuorateBytes input, output;
    unsigned calls;
    jmp_buf *failure;
} quorate_test = {.caller = ""};

static inline QuorateBytes quorate_test_join(QuorateBytes start, const void *rest, size_t length) {
    QuorateBytes all = {calloc(start.length + length + 1, 1), start.length + length};
    if (start.length) memcpy(all.data, start.data, start.length);
    if (length) memcpy(all.data + start.length, rest, length);
    return all;
}

static inline QuorateBytes quorate_test_bytes(const void *from, size_t length) {
    return quorate_test_join((QuorateBytes){NULL, 0}, from, length);
}

// Begins a test: without entries, alarms and caller, and with a clock that stands still.
static inline void quorate_reset(void) {
    quorate_test = (struct QuorateTest){.caller = "", .now_ms = (int64_t)time(NULL) * 1000};
}

// Calls a function, and returns its output. If it fails, it changes nothing, and this returns `error: ` and the message.
static inline char *quorate_call(void (*function)(void), const char *input) {
    const QuorateEntry *entries = quorate_test.entries, *alarms = quorate_test.alarms;
    jmp_buf failure;
    quorate_test.input = quorate_test_bytes(input, strlen(input));
    quorate_test.output = quorate_test_bytes("", 0);
    quorate_test.failure = &failure;
    quorate_test.calls++;
    if (setjmp(failure)) quorate_test.entries = entries, quorate_test.alarms = alarms;
    else function();
    quorate_test.failure = NULL;
    return quorate_test.output.data;
}

static inline void quorate_expect(const char *found, const char *expected, const char *file, int line) {
    if (found && !strcmp(found, expected)) return;
    fprintf(stderr, "%s:%d: found \"%s\", expected \"%s\"\n", file, line, found ? found : "(null)", expected);
    exit(1);
}

static inline int64_t quorate_now_ms(void) { return quorate_test.now_ms; }

_Noreturn static inline void quorate_host_fail(const char *from, size_t length) {
    quorate_test.output = quorate_test_join(quorate_test_bytes("error: ", 7), from, length);
    if (quorate_test.failure) longjmp(*quorate_test.failure, 1);
    fprintf(stderr, "%s\n", quorate_test.output.data);
    exit(1);
}

static inline void quorate_test_limit(const char *what, size_t length, size_t least, size_t most) {
    if (least <= length && length <= most) return;
    char text[128];
    quorate_host_fail(text, snprintf(text, sizeof text, "%s has %zu to %zu bytes, not %zu", what, least, most, length));
}

static inline int quorate_test_copy(const char *from, size_t length, void *to, size_t capacity) {
    if (length && capacity) memcpy(to, from, length < capacity ? length : capacity);
    return (int)length;
}

static inline const QuorateEntry *quorate_test_find(const QuorateEntry *list, const char *key) {
    while (list && strcmp(list->key.data, key)) list = list->next;
    return list;
}

// Sets a value, or removes the entry if `value` is NULL. Returns whether there was one.
static inline int quorate_test_put(const QuorateEntry **list, const char *key, const void *value, size_t length) {
    while (*list && strcmp((*list)->key.data, key) < 0) {
        QuorateEntry *copy = memcpy(malloc(sizeof *copy), *list, sizeof *copy);
        *list = copy;
        list = &copy->next;
    }
    int existed = *list && !strcmp((*list)->key.data, key);
    if (existed) *list = (*list)->next;
    if (value) {
        QuorateEntry entry = {quorate_test_bytes(key, strlen(key)), quorate_test_bytes(value, length), *list};
        *list = memcpy(malloc(sizeof entry), &entry, sizeof entry);
    }
    return existed;
}

static inline int quorate_host_input(char *to, size_t capacity) {
    return quorate_test_copy(quorate_test.input.data, quorate_test.input.length, to, capacity);
}

static inline void quorate_host_output(const void *from, size_t length) {
    QuorateBytes before = quorate_test.output;
    quorate_test.output = quorate_test_join(before, from, length);
    if (quorate_test.failure) free(before.data);
}

static inline int quorate_host_caller(char *to, size_t capacity) {
    return quorate_test_copy(quorate_test.caller, strlen(quorate_test.caller), to, capacity);
}

static inline int quorate_host_request(char *to, size_t capacity) {
    char id[37];
    int length = snprintf(id, sizeof id, "00000000-0000-7000-8000-%012x", quorate_test.calls);
    return quorate_test_copy(id, length, to, capacity);
}

static inline int quorate_host_get(const char *key, size_t length, char *to, size_t capacity) {
    quorate_test_limit("a key of the state", length, 1, 1024);
    const QuorateEntry *entry = quorate_test_find(quorate_test.entries, key);
    return entry ? quorate_test_copy(entry->value.data, entry->value.length, to, capacity) : -1;
}

static inline int quorate_host_next(const char *key, size_t length, char *to, size_t capacity) {
    const QuorateEntry *entry = quorate_test.entries;
    while (length && entry && strcmp(entry->key.data, key) <= 0) entry = entry->next;
    return entry ? quorate_test_copy(entry->key.data, entry->key.length, to, capacity) : -1;
}

static inline int quorate_host_previous(const char *key, size_t length, char *to, size_t capacity) {
    const QuorateEntry *last = NULL, *entry = quorate_test.entries;
    for (; entry && (!length || strcmp(entry->key.data, key) < 0); entry = entry->next) last = entry;
    return last ? quorate_test_copy(last->key.data, last->key.length, to, capacity) : -1;
}

static inline void quorate_host_set(const char *key, size_t key_length, const void *value, size_t length) {
    quorate_test_limit("a key of the state", key_length, 1, 1024);
    quorate_test_limit("a value of the state", length, 0, 1 << 20);
    quorate_test_put(&quorate_test.entries, key, length ? value : "", length);
}

static inline int quorate_host_delete(const char *key, size_t length) {
    quorate_test_limit("a key of the state", length, 1, 1024);
    return quorate_test_put(&quorate_test.entries, key, NULL, 0);
}

static inline void quorate_host_set_alarm(const char *name, size_t length, int64_t at_ms) {
    quorate_test_limit("the name of an alarm", length, 1, 1000);
    if (at_ms < quorate_test.now_ms) at_ms = quorate_test.now_ms;
    quorate_test_put(&quorate_test.alarms, name, &at_ms, sizeof at_ms);
}

static inline int quorate_host_get_alarm(const char *name, size_t length, int64_t *at_ms) {
    quorate_test_limit("the name of an alarm", length, 1, 1000);
    const QuorateEntry *alarm = quorate_test_find(quorate_test.alarms, name);
    if (alarm) memcpy(at_ms, alarm->value.data, sizeof *at_ms);
    return alarm != NULL;
}

static inline int quorate_host_delete_alarm(const char *name, size_t length) {
    quorate_test_limit("the name of an alarm", length, 1, 1000);
    return quorate_test_put(&quorate_test.alarms, name, NULL, 0);
}

// Lets time pass, and calls a handler for each alarm that becomes due, the earliest first. Returns the first error of
// these calls as `quorate_call` does, or an empty string.
static inline const char *quorate_advance(int64_t by_ms, void (*handler)(void)) {
    const char *caller = quorate_test.caller, *error = "";
    int64_t end_ms = quorate_test.now_ms + by_ms;
    quorate_test.caller = "";
    for (size_t at_once = 0;; at_once++) {
        const char *due = NULL;
        int64_t due_ms = end_ms + 1, at_ms;
        for (const QuorateEntry *alarm = quorate_test.alarms; alarm; alarm = alarm->next) {
            memcpy(&at_ms, alarm->value.data, sizeof at_ms);
            if (at_ms < due_ms) due = alarm->key.data, due_ms = at_ms;
        }
        if (!due) break;
        if (due_ms > quorate_test.now_ms) quorate_test.now_ms = due_ms, at_once = 0;
        const char endless[] = "alarms keep ringing while no time passes";
        if (at_once > 10000) quorate_host_fail(endless, sizeof endless - 1);
        quorate_test_put(&quorate_test.alarms, due, NULL, 0);
        const char *output = quorate_call(handler, due);
        if (!*error && !strncmp(output, "error: ", 7)) error = output;
    }
    quorate_test.caller = caller, quorate_test.now_ms = end_ms;
    return error;
}
