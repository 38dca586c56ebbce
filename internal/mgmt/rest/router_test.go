package rest

import (
	"slices"
	"strings"
	"testing"
)

func TestRouter(t *testing.T) {
	r := newRouter([]Route{
		{Method: "GET", Path: "a"}, {Method: "GET", Path: "a/special"},
		{Method: "PUT", Path: "a/{x}"}, {Method: "DELETE", Path: "a/{x}"},
		{Method: "GET", Path: "a/{x}/b/{y}"}, {Method: "GET", Path: "e/{exchange}/b"},
	})
	for _, tt := range []struct {
		path, found string
		args        []string
	}{
		{"/a", "a", nil},
		{"/a/", "a", nil},
		{"/a/special", "a/special", nil},
		{"/a/%73pecial", "a/{x}", []string{"special"}},
		{"/a/%2F", "a/{x}", []string{"/"}},
		{"/a/%2e%2e", "a/{x}", []string{".."}},
		{"/a/x/b/%00", "a/{x}/b/{y}", []string{"x", "\x00"}},
		{"/e//b", "e/{exchange}/b", []string{""}},
		{"/a//b/y", "", nil},
		{"/a/x/c/y", "", nil},
		{"/b", "", nil},
		{"/", "", nil},
		{"/a/%zz", "", nil},
		{"/a/a+b", "a/{x}", []string{"a+b"}},
	} {
		p, args := r.find(tt.path)
		found := ""
		if p != nil {
			found = strings.Join(p.segments, "/")
		}
		if found != tt.found || !slices.Equal(args, tt.args) {
			t.Errorf("%s leads to %q %q, want %q %q", tt.path, found, args, tt.found, tt.args)
		}
	}
	p, _ := r.find("/a/x")
	if p.route("HEAD") != nil || p.route("PUT") == nil || p.allow() != "PUT, DELETE, OPTIONS" {
		t.Errorf("allows %s", p.allow())
	}
}

// Of overlapping paths the one with the leftmost literal applies, in whichever order the routes are given.
func TestLiteralsWin(t *testing.T) {
	table := []Route{{Path: "a/{x}/{y}"}, {Path: "a/{x}/c"}, {Path: "a/b/{y}"}, {Path: "{w}/b/c"}}
	for range 2 {
		slices.Reverse(table)
		for i := range table {
			r := newRouter(slices.Concat(table[i:], table[:i]))
			for path, want := range map[string]string{
				"/a/b/c": "a/b/{y}", "/a/z/c": "a/{x}/c", "/a/z/z": "a/{x}/{y}", "/z/b/c": "{w}/b/c",
			} {
				if e, _ := r.find(path); e.routes[0].Path != want {
					t.Errorf("%s leads to %s, want %s", path, e.routes[0].Path, want)
				}
			}
		}
	}
}

// A route must not replace another one unnoticed, perhaps with a weaker Access.
func TestInvalidRoutes(t *testing.T) {
	for name, second := range map[string]Route{
		"the same route":                Get("a/{x}", Public, nil),
		"another name of the parameter": Put("a/{y}", Admin, nil),
		"an optional vhost for anybody": Get("b/{vhost}", VHostUser, nil, OptionalVHost),
	} {
		t.Run(name, func(t *testing.T) {
			defer func() {
				if recover() == nil {
					t.Error("the table is accepted")
				}
			}()
			newRouter([]Route{Get("a/{x}", Admin, nil), second})
		})
	}
}
