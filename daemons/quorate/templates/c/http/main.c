// Answers HTTP requests as a CGI program: variables describe the request, and the output begins with headers.

#include "quorate.h"

static const char TEXT[] = "text/plain; charset=utf-8";
static const char PAGE[] = "<!doctype html>\n"
                           "<title>{{name}}</title>\n"
                           "<h1>{{name}}</h1>\n"
                           "<p>Add <code>hello/Ada</code> to the address of this page.</p>\n";

static void answer(int status, const char *content_type, const char *body) {
    quorate_print(quorate_format("Status: %d\nContent-Type: %s\n\n%s", status, content_type, body));
}

static void serve(void) {
    const char *method = quorate_variable("REQUEST_METHOD"), *path = quorate_variable("PATH_INFO");
    const char *name = strncmp(path, "/hello/", 7) ? "" : path + 7;
    bool is_get = !strcmp(method, "GET") || !strcmp(method, "HEAD");
    if (is_get && (!*path || !strcmp(path, "/"))) {
        answer(200, "text/html; charset=utf-8", PAGE);
    } else if (is_get && *name && !strchr(name, '/')) {
        answer(200, TEXT, quorate_format("Hello, %s!\n", name));
    } else {
        answer(404, TEXT, "Not found\n");
    }
}

QUORATE_EXPORT(_start, serve)
