package ui

import (
	"io/fs"
	"net/http"
	"net/http/httptest"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	used       = regexp.MustCompile(`\bt\('((?:[^'\\]|\\.)*)'`)
	translated = regexp.MustCompile(`(?m)^  '((?:[^'\\]|\\.)*)': '((?:[^'\\]|\\.)+)',$`)
	inserted   = regexp.MustCompile(`\{\w+\}`)
)

// TestTexts checks that each text of the pages has a Chinese translation with the same placeholders, and that there is
// no unused translation.
func TestTexts(t *testing.T) {
	_, table, ok := strings.Cut(string(files()["text.js"].plain), "const chinese = {")
	if !ok {
		t.Fatal("text.js has no table")
	}
	chinese := map[string]string{}
	for _, m := range translated.FindAllStringSubmatch(table, -1) {
		if _, twice := chinese[m[1]]; twice {
			t.Errorf("%q is translated twice", m[1])
		}
		chinese[m[1]] = m[2]
	}
	said := map[string]bool{}
	for name, f := range files() {
		if !strings.HasSuffix(name, ".js") || strings.HasPrefix(name, "lib/") || name == "text.js" {
			continue
		}
		for _, m := range used.FindAllStringSubmatch(string(f.plain), -1) {
			said[m[1]] = true
			if chinese[m[1]] == "" {
				t.Errorf("%s says %q, which has no Chinese", name, m[1])
			}
		}
	}
	for english, text := range chinese {
		if !said[english] {
			t.Errorf("no page says %q", english)
		}
		for _, value := range inserted.FindAllString(english, -1) {
			if !strings.Contains(text, value) {
				t.Errorf("the Chinese of %q does not say %s", english, value)
			}
		}
	}
}

// TestModulesHaveNoCycle checks that the pages' modules have no import cycle.
func TestModulesHaveNoCycle(t *testing.T) {
	imports := regexp.MustCompile(`from '(\.[^']*)'`)
	var below func(name string, seen []string)
	below = func(name string, seen []string) {
		if slices.Contains(seen, name) {
			t.Fatalf("%s imports itself: %s", name, strings.Join(seen, " → "))
		}
		f, ok := files()[name]
		if !ok {
			t.Fatalf("%s imports %s, which is missing", seen[len(seen)-1], name)
		}
		for _, m := range imports.FindAllStringSubmatch(string(f.plain), -1) {
			below(path.Join(path.Dir(name), m[1]), append(slices.Clip(seen), name))
		}
	}
	below("main.js", nil)
}

// TestFiles checks that the first load is small, has no external parts, and is served with a content security policy.
func TestFiles(t *testing.T) {
	total := 0
	fs.WalkDir(web, "web", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil)
		r.Header.Set("Accept-Encoding", "gzip")
		if !Serve(w, r, strings.TrimPrefix(name, "web/")) || w.Code != 200 ||
			!strings.Contains(w.Header().Get("Content-Security-Policy"), "script-src 'self'") {
			t.Errorf("%s: %d %v", name, w.Code, w.Header())
		}
		total += w.Body.Len()
		r.Header.Set("If-None-Match", w.Header().Get("ETag"))
		w = httptest.NewRecorder()
		Serve(w, r, strings.TrimPrefix(name, "web/"))
		if w.Code != 304 || w.Body.Len() > 0 {
			t.Errorf("%s is sent again: %d", name, w.Code)
		}
		return nil
	})
	if total > 250_000 {
		t.Errorf("the pages have %d bytes", total)
	}
	if Serve(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil), "../ui.go") {
		t.Error("what is no page is served")
	}
}
