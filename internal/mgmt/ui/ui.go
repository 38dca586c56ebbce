// Package ui serves the broker's web pages, static files in the folder web, for internal/mgmt. The pages use only the
// management API. docs/guides/ui.md describes the pages, and web/main.js is the entry point.
package ui

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"io/fs"
	"mime"
	"net/http"
	"path"
	"strings"
	"sync"
)

//go:embed web
var web embed.FS

// A file contains a file's data, ready for sending.
type file struct {
	kind        string // Content-Type
	tag         string // ETag
	plain, gzip []byte
}

// files are loaded at the first request.
var files = sync.OnceValue(func() map[string]*file {
	all := map[string]*file{}
	err := fs.WalkDir(web, "web", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := web.ReadFile(name)
		if err != nil {
			return err
		}
		sum := sha256.Sum256(data)
		f := &file{kind: kinds[path.Ext(name)], tag: `"` + hex.EncodeToString(sum[:8]) + `"`, plain: data}
		if f.kind == "" {
			f.kind = mime.TypeByExtension(".txt")
		}
		var b bytes.Buffer
		z, _ := gzip.NewWriterLevel(&b, gzip.BestCompression) // the level is valid
		z.Write(data)                                         // cannot fail
		z.Close()
		f.gzip = b.Bytes()
		all[strings.TrimPrefix(name, "web/")] = f
		return nil
	})
	if err != nil {
		panic(err) // cannot happen: the files are embedded
	}
	return all
})

// kinds maps file extensions to content types. The system's table may contain others.
var kinds = map[string]string{
	".html": "text/html; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".svg":  "image/svg+xml",
}

// rules is the content security policy. The pages load nothing from other servers, contain no inline scripts or styles,
// and must not be displayed in frames of other sites.
const rules = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// Serve serves the file called name; "" is the page itself. The result is false if the file does not exist.
func Serve(w http.ResponseWriter, r *http.Request, name string) bool {
	name = cmp.Or(name, "index.html")
	f := files()[name]
	if f == nil {
		return false
	}
	h := w.Header()
	h.Add("Content-Security-Policy", rules) // browsers obey the policy of the settings as well
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("X-Frame-Options", "DENY")
	h.Set("Referrer-Policy", "no-referrer")
	// Browsers must check for a new version each time, so that after an update all files match.
	h.Set("Cache-Control", "no-cache")
	h.Set("ETag", f.tag)
	if strings.Contains(r.Header.Get("If-None-Match"), f.tag) {
		w.WriteHeader(http.StatusNotModified)
		return true
	}
	h.Set("Content-Type", f.kind)
	body := f.plain
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		h.Set("Content-Encoding", "gzip")
		body = f.gzip
	}
	if r.Method != http.MethodHead {
		w.Write(body) // fails only if the client is gone
	}
	return true
}
