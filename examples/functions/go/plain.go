// An ordinary program with a handler of `net/http`. Its runtime starts in each call, which `hello.go` avoids:
//
//     GOOS=wasip1 GOARCH=wasm go build -ldflags='-s -w' -o plain.wasm plain.go
package main

import (
	"fmt"
	"net/http"
	"net/http/cgi"
	"os"
)

func main() {
	routes := http.NewServeMux()
	routes.HandleFunc("GET /{name}", func(answer http.ResponseWriter, request *http.Request) {
		fmt.Fprintf(answer, "Hello, %s!\n", request.PathValue("name"))
	})
	cgi.Serve(http.StripPrefix(os.Getenv("SCRIPT_NAME"), routes))
}
