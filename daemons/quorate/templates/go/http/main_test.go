package main

import (
	"net/http/httptest"
	"testing"
)

func get(path string) *httptest.ResponseRecorder {
	answer := httptest.NewRecorder()
	routes.ServeHTTP(answer, httptest.NewRequest("GET", path, nil))
	return answer
}

func TestItGreetsByName(t *testing.T) {
	if body := get("/hello/Ada").Body.String(); body != "Hello, Ada!\n" {
		t.Errorf("found %q", body)
	}
}

func TestItHasOnePage(t *testing.T) {
	for path, expected := range map[string]int{"/": 200, "/other": 404} {
		if status := get(path).Code; status != expected {
			t.Errorf("%s: found %d, expected %d", path, status, expected)
		}
	}
}
