// An application with the router and the templates of Go's standard library.
package main

import (
	"html/template"
	"net/http"
	"net/http/cgi"
	"os"
	"strings"
	"time"
)

var page = template.Must(template.New("page").Parse(`<h1>{{.}}</h1><a href="items/{{.}}">more</a>`))

func main() {
	routes := http.NewServeMux()
	routes.HandleFunc("GET /{$}", func(answer http.ResponseWriter, request *http.Request) {
		name, _, _ := request.BasicAuth()
		page.Execute(answer, "Hello "+name)
	})
	routes.HandleFunc("GET /items/{name}", func(answer http.ResponseWriter, request *http.Request) {
		page.Execute(answer, request.PathValue("name"))
	})
	routes.HandleFunc("POST /items", func(answer http.ResponseWriter, request *http.Request) {
		http.SetCookie(answer, &http.Cookie{Name: "last", Value: request.FormValue("name")})
		http.Redirect(answer, request, os.Getenv("SCRIPT_NAME")+"/", http.StatusSeeOther)
	})
	routes.HandleFunc("GET /file.txt", func(answer http.ResponseWriter, request *http.Request) {
		http.ServeContent(answer, request, "file.txt", time.Unix(1e9, 0), strings.NewReader("0123456789"))
	})
	cgi.Serve(http.StripPrefix(os.Getenv("SCRIPT_NAME"), routes))
}
