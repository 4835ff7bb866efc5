// Connects a function to Quorate. Outside WebAssembly, quorate_testing.h stands in for the platform.
//
// Each call has new memory, so nothing that these functions return has to be freed. `stderr` is the function's log,
// and `getenv` reads its variables.
#pragma once

#include <stdarg.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

// Bytes with a zero behind them, so that they can be used as a string. `data` is NULL if there are none.
typedef struct {
    char *data;
    size_t length;
} QuorateBytes;

#ifdef __wasm__

// Exports a `void function(void)` under a name. A program has the one export `_start`.
#define QUORATE_EXPORT(name, function) \
    __attribute__((export_name(#name))) void quorate_export_##name(void) { function(); }

// Those with a `capacity` copy at most this many bytes, and return the whole length, or -1.
#define QUORATE_IMPORT(name) __attribute__((import_module("quorate"), import_name(#name)))
QUORATE_IMPORT(input) int quorate_host_input(char *to, size_t capacity);
QUORATE_IMPORT(output) void quorate_host_output(const void *from, size_t length);
QUORATE_IMPORT(fail) _Noreturn void quorate_host_fail(const char *from, size_t length);
QUORATE_IMPORT(caller) int quorate_host_caller(char *to, size_t capacity);
QUORATE_IMPORT(request) int quorate_host_request(char *to, size_t capacity);
QUORATE_IMPORT(get) int quorate_host_get(const char *key, size_t length, char *to, size_t capacity);
QUORATE_IMPORT(next) int quorate_host_next(const char *key, size_t length, char *to, size_t capacity);
QUORATE_IMPORT(previous) int quorate_host_previous(const char *key, size_t length, char *to, size_t capacity);
QUORATE_IMPORT(set) void quorate_host_set(const char *key, size_t key_length, const void *value, size_t length);
QUORATE_IMPORT(delete) int quorate_host_delete(const char *key, size_t length);
QUORATE_IMPORT(set_alarm) void quorate_host_set_alarm(const char *name, size_t length, int64_t at_ms);
QUORATE_IMPORT(get_alarm) int quorate_host_get_alarm(const char *name, size_t length, int64_t *at_ms);
QUORATE_IMPORT(delete_alarm) int quorate_host_delete_alarm(const char *name, size_t length);

// The milliseconds since 1970 on which the replicas have agreed.
static inline int64_t quorate_now_ms(void) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

#else
#include "quorate_testing.h"
#endif

static inline QuorateBytes quorate_allocate(size_t length) {
    QuorateBytes bytes = {calloc(length + 1, 1), length};
    if (!bytes.data) abort();
    return bytes;
}

static inline QuorateBytes quorate_copy(int (*copy)(char *, size_t)) {
    QuorateBytes bytes = quorate_allocate(copy(NULL, 0));
    copy(bytes.data, bytes.length);
    return bytes;
}

static inline QuorateBytes quorate_look_up(int (*find)(const char *, size_t, char *, size_t), const char *key) {
    char start[512]; // most values are shorter, and take one lookup
    int length = find(key, strlen(key), start, sizeof start);
    if (length < 0) return (QuorateBytes){NULL, 0};
    QuorateBytes bytes = quorate_allocate(length);
    if (bytes.length <= sizeof start) memcpy(bytes.data, start, bytes.length);
    else find(key, strlen(key), bytes.data, bytes.length);
    return bytes;
}

// Like `sprintf`, into new memory.
__attribute__((format(printf, 1, 2))) static inline char *quorate_format(const char *format, ...) {
    va_list values;
    va_start(values, format);
    QuorateBytes text = quorate_allocate(vsnprintf(NULL, 0, format, values));
    va_end(values);
    va_start(values, format);
    vsnprintf(text.data, text.length + 1, format, values);
    va_end(values);
    return text.data;
}

// Ends the call with an error, after which it has changed nothing.
_Noreturn static inline void quorate_fail(const char *message) { quorate_host_fail(message, strlen(message)); }

// The exact bytes of the input.
static inline QuorateBytes quorate_input(void) { return quorate_copy(quorate_host_input); }

// The input as a string, without a line break at its end.
static inline char *quorate_text(void) {
    QuorateBytes text = quorate_input();
    if (strlen(text.data) != text.length) quorate_fail("the input is not text");
    if (text.length && text.data[text.length - 1] == '\n') {
        text.data[--text.length] = 0;
        if (text.length && text.data[text.length - 1] == '\r') text.data[--text.length] = 0;
    }
    return text.data;
}

// These append to the output.
static inline void quorate_output(const void *bytes, size_t length) { quorate_host_output(bytes, length); }
static inline void quorate_print(const char *text) { quorate_output(text, strlen(text)); }

// Like `getenv`, but empty if the variable is not set.
static inline const char *quorate_variable(const char *name) {
    const char *value = getenv(name);
    return value ? value : "";
}

// The name of the token that the request came with; empty if the platform needs none.
static inline char *quorate_caller(void) { return quorate_copy(quorate_host_caller).data; }

// The id of the request.
static inline char *quorate_request(void) { return quorate_copy(quorate_host_request).data; }

// The state is a sorted map. A key has 1 to 1024 bytes, and a value up to 1 MiB.
static inline QuorateBytes quorate_get(const char *key) { return quorate_look_up(quorate_host_get, key); }

static inline void quorate_set(const char *key, const void *value, size_t length) {
    quorate_host_set(key, strlen(key), value, length);
}

// Returns whether there was an entry.
static inline bool quorate_delete(const char *key) { return quorate_host_delete(key, strlen(key)); }

// The nearest key after or before another one, or NULL. The empty key gives the first or the last of all.
static inline char *quorate_next(const char *key) { return quorate_look_up(quorate_host_next, key).data; }
static inline char *quorate_previous(const char *key) { return quorate_look_up(quorate_host_previous, key).data; }

// Sets or moves an alarm, whose name has 1 to 1000 bytes. When it is due, the platform removes it and calls the export
// `_alarm` once, with the name as input. A module that sets alarms needs that export.
static inline void quorate_set_alarm(const char *name, int64_t at_ms) {
    quorate_host_set_alarm(name, strlen(name), at_ms);
}

// These return whether the alarm was set.
static inline bool quorate_get_alarm(const char *name, int64_t *at_ms) {
    return quorate_host_get_alarm(name, strlen(name), at_ms);
}

static inline bool quorate_delete_alarm(const char *name) { return quorate_host_delete_alarm(name, strlen(name)); }
