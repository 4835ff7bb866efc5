// Answers `GET /f/hello/NAME` with an ordinary handler of `net/http`. It needs Go 1.24:
//
//     GOOS=wasip1 GOARCH=wasm go build -buildmode=c-shared -ldflags='-s -w' -o hello.wasm hello.go
package main

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"net/http/cgi"
	"os"
	"strings"
	"time"
)

var routes = http.NewServeMux()

// The runtime, all packages and this function run once. Each call begins where they have ended.
//
//go:wasmexport _snapshot
func snapshot() {
	routes.HandleFunc("GET /{name}", func(answer http.ResponseWriter, request *http.Request) {
		fmt.Fprintf(answer, "Hello, %s!\n", request.PathValue("name"))
	})
	// `math/rand` was seeded before the snapshot, and would give each call the same numbers.
	routes.HandleFunc("POST /ticket", func(answer http.ResponseWriter, request *http.Request) {
		fmt.Fprintln(answer, os.Getenv("SHOP"), time.Now().Unix(), rand.Text())
	})
}

//go:wasmexport _start
func start() {
	readVariables()
	cgi.Serve(http.StripPrefix(os.Getenv("SCRIPT_NAME"), routes))
}

func main() {}

// The runtime has read the environment variables before the snapshot, when there were none.
func readVariables() {
	var count, size uint32
	environSizesGet(&count, &size)
	places, text := make([]uint32, count+1), make([]byte, size+1)
	environGet(&places[0], &text[0])
	for _, variable := range strings.Split(string(text), "\x00")[:count] {
		name, value, _ := strings.Cut(variable, "=")
		os.Setenv(name, value)
	}
}

//go:wasmimport wasi_snapshot_preview1 environ_sizes_get
func environSizesGet(count, size *uint32) uint32

//go:wasmimport wasi_snapshot_preview1 environ_get
func environGet(places *uint32, text *byte) uint32
