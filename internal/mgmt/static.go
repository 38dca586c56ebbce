package mgmt

import (
	"crypto/sha256"
	_ "embed" // for rabbitmqadmin.py
	"encoding/hex"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/ui"
)

// staticFiles serves the web pages and the command-line tools. As in RabbitMQ they need no login, because the files
// contain nothing secret.
type staticFiles struct {
	prefix string // of all paths; "" or "/something"
	mqctl  program
}

// serve answers a request outside /api. path is escaped, and lacks the prefix.
func (s *staticFiles) serve(w http.ResponseWriter, r *http.Request, path string) error {
	if path == "" || path == "/" || strings.HasPrefix(path, "/ui/") {
		return s.servePage(w, r, path)
	}
	if name, ok := strings.CutPrefix(path, "/cli/"); ok {
		return s.serveTool(w, r, name)
	}
	return rest.ErrNotFound
}

// servePage serves the web pages. The root is the page itself, and the page's files are below /ui/.
func (s *staticFiles) servePage(w http.ResponseWriter, r *http.Request, path string) error {
	switch {
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		w.Header().Set("Allow", "GET, HEAD")
		w.WriteHeader(http.StatusMethodNotAllowed)
	case path == "": // relative links need the slash
		http.Redirect(w, r, s.prefix+"/", http.StatusFound)
	case !ui.Serve(w, r, strings.TrimPrefix(strings.TrimPrefix(path, "/"), "ui/")):
		return rest.ErrNotFound
	}
	return nil
}

// rabbitmqadmin is a replacement for the script of that name, which users download from a RabbitMQ and run with Python.
// The script runs mqctl, which accepts the same arguments.
//
//go:embed rabbitmqadmin.py
var rabbitmqadmin string

// serveTool serves rabbitmqadmin or mqctl.
func (s *staticFiles) serveTool(w http.ResponseWriter, r *http.Request, name string) error {
	s.mqctl.find()
	switch {
	case name == "rabbitmqadmin":
		scheme := "http://"
		if r.TLS != nil {
			scheme = "https://"
		}
		url := scheme + strings.Map(inHost, r.Host) + s.prefix
		script := strings.NewReplacer("@URL@", url, "@SHA256@", s.mqctl.sum).Replace(rabbitmqadmin)
		w.Header().Set("Content-Type", "text/x-python; charset=utf-8")
		io.WriteString(w, script) // fails only if the client is gone
		return nil
	case name == "mqctl" && s.mqctl.path != "":
		w.Header().Set("Content-Type", "application/octet-stream")
		http.ServeFile(w, r, s.mqctl.path)
		return nil
	}
	return rest.ErrNotFound
}

// inHost returns -1 for characters that cannot be part of a host and port. The name comes from the client, and is
// inserted into a program.
func inHost(c rune) rune {
	if strings.ContainsRune("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_:[]", c) {
		return c
	}
	return -1
}

// A program is mqctl, located next to the broker's own program.
type program struct {
	once sync.Once
	path string // "" if mqctl does not exist
	sum  string // SHA-256, hexadecimal
}

func (p *program) find() {
	p.once.Do(func() {
		self, err := os.Executable()
		if err != nil {
			return
		}
		path := filepath.Join(filepath.Dir(self), "mqctl")
		f, err := os.Open(path)
		if err != nil {
			return
		}
		defer f.Close()
		h := sha256.New()
		if _, err := io.Copy(h, f); err == nil {
			p.path, p.sum = path, hex.EncodeToString(h.Sum(nil))
		}
	})
}
