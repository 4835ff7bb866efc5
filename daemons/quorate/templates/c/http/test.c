#include "main.c"

static char *get(const char *path) {
    setenv("REQUEST_METHOD", "GET", true);
    setenv("PATH_INFO", path, true);
    return quorate_call(serve, "");
}

static void it_greets_by_name(void) { QUORATE_EXPECT(strstr(get("/hello/Ada"), "\n\n"), "\n\nHello, Ada!\n"); }

static void it_has_one_page(void) {
    QUORATE_EXPECT(strtok(get("/"), "\n"), "Status: 200");
    QUORATE_EXPECT(strtok(get("/other"), "\n"), "Status: 404");
}

int main(void) {
    it_greets_by_name();
    it_has_one_page();
    puts("ok");
}
