// Reads the members of a flat JSON object. An object that contains arrays or other objects is refused.
#pragma once

#include "quorate.h"
#include <errno.h>

#define JSON_SPACE " \t\r\n"

// Passes white space and then a character, if that comes next.
static inline bool json_take(const char **at, char expected) {
    *at += strspn(*at, JSON_SPACE);
    return **at == expected && ++*at;
}

// Passes `\u0000`, and returns its number, or 0.
static inline unsigned json_take_unit(const char **at) {
    if (strncmp(*at, "\\u", 2) || strspn(*at + 2, "0123456789abcdefABCDEF") < 4) return 0;
    char digits[5] = {0};
    memcpy(digits, *at + 2, 4);
    *at += 6;
    return strtoul(digits, NULL, 16);
}

// Passes a string, and returns it in UTF-8. Returns NULL if there is none, or if it contains a zero.
static inline char *json_take_string(const char **at) {
    static const char escapes[] = "\"\\/bfnrt", escaped[] = "\"\\/\b\f\n\r\t";
    if (!json_take(at, '"')) return NULL;
    const char *close = *at;
    while (*close && *close != '"') close += close[0] == '\\' && close[1] ? 2 : 1;
    char *text = quorate_allocate(close - *at).data, *end = text;
    while (**at != '"') {
        if ((unsigned char)**at < ' ') return NULL;
        if (**at != '\\') {
            *end++ = *(*at)++;
        } else if ((*at)[1] && strchr(escapes, (*at)[1])) {
            *end++ = escaped[strchr(escapes, (*at)[1]) - escapes];
            *at += 2;
        } else {
            unsigned code = json_take_unit(at);
            if (code >> 10 == 0x36) { // the first half of a surrogate pair
                unsigned low = json_take_unit(at);
                code = low >> 10 == 0x37 ? 0x10000 + ((code & 0x3ff) << 10) + (low & 0x3ff) : 0;
            }
            if (!code || code >> 10 == 0x37) return NULL;
            int more = (code > 0x7f) + (code > 0x7ff) + (code > 0xffff);
            *end++ = (char)("\x00\xc0\xe0\xf0"[more] | code >> 6 * more);
            while (more--) *end++ = (char)(0x80 | (code >> 6 * more & 0x3f));
        }
    }
    ++*at;
    return text;
}

static inline bool json_take_digits(const char **at) {
    size_t digits = strspn(*at, "0123456789");
    *at += digits;
    return digits > 0;
}

// Passes a number, and returns whether there is one.
static inline bool json_take_number(const char **at) {
    if (**at == '-') ++*at;
    if (**at == '0') ++*at;
    else if (!json_take_digits(at)) return false;
    if (**at == '.' && (++*at, !json_take_digits(at))) return false;
    if (**at != 'e' && **at != 'E') return true;
    *at += (*at)[1] == '+' || (*at)[1] == '-' ? 2 : 1;
    return json_take_digits(at);
}

// Returns where the value of a member begins, or NULL.
static inline const char *json_member(const char *at, const char *name) {
    const char *found = NULL;
    if (!json_take(&at, '{')) return NULL;
    do {
        char *key = json_take_string(&at);
        if (!key || !json_take(&at, ':')) return NULL;
        at += strspn(at, JSON_SPACE);
        if (!strcmp(key, name)) found = at;
        if (!strncmp(at, "true", 4) || !strncmp(at, "null", 4)) at += 4;
        else if (!strncmp(at, "false", 5)) at += 5;
        else if (*at == '"' ? !json_take_string(&at) : !json_take_number(&at)) return NULL;
    } while (json_take(&at, ','));
    return json_take(&at, '}') && !at[strspn(at, JSON_SPACE)] ? found : NULL;
}

// Returns a member that is a string, or NULL.
static inline char *json_string(const char *object, const char *name) {
    const char *at = json_member(object, name);
    return at ? json_take_string(&at) : NULL;
}

// Reads a member that is an integer, and returns whether there is one.
static inline bool json_integer(const char *object, const char *name, long long *value) {
    const char *at = json_member(object, name);
    if (!at) return false;
    char *end;
    errno = 0;
    *value = strtoll(at, &end, 10);
    return !errno && end != at && strchr(JSON_SPACE ",}", *end);
}
