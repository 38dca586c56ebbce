package view

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp"
)

// A beast is an object for the tests.
type beast struct {
	name string
	legs int64
	tame bool
}

func putBeast(e *Encoder, b beast) {
	e.String("name", b.name)
	if e.Object("body") {
		e.Int("legs", b.legs)
		e.Float("size", float64(b.legs)/8)
		e.End()
	}
	if e.Array("tags") {
		e.Bool("", b.tame)
		e.Null("")
		e.End()
	}
}

var zoo = []beast{{"ant", 6, false}, {"Bat", 2, false}, {"cat", 4, true}, {"dog", 4, true}}

func list(t *testing.T, query string) (string, error) {
	t.Helper()
	v, err := url.ParseQuery(query)
	if err != nil {
		t.Fatal(err)
	}
	q, err := ParseQuery(v, MaxPageSize)
	if err != nil {
		return "", err
	}
	var b strings.Builder
	err = WriteList(&b, q, Source[beast]{Items: zoo, Name: func(b beast) string { return b.name }, Put: putBeast})
	return b.String(), err
}

func TestList(t *testing.T) {
	paged := func(filtered, items, page, pages, size int, names string) string {
		return fmt.Sprintf(`{"filtered_count":%d,"item_count":%d,"items":[%s],`+
			`"page":%d,"page_count":%d,"page_size":%d,"total_count":4}`,
			filtered, items, names, page, pages, size)
	}
	for _, tt := range []struct{ query, want string }{
		{"columns=name", `[{"name":"ant"},{"name":"Bat"},{"name":"cat"},{"name":"dog"}]`},
		{"page=1&page_size=1&columns=",
			paged(4, 1, 1, 4, 1, `{"name":"ant","body":{"legs":6,"size":0.75},"tags":[false,null]}`)},
		{"page=1&page_size=1&columns=body.legs,tags", paged(4, 1, 1, 4, 1, `{"body":{"legs":6},"tags":[false,null]}`)},
		{"page=1&page_size=1&columns=body.legs,body", paged(4, 1, 1, 4, 1, `{"body":{"legs":6,"size":0.75}}`)},
		{"page=1&page_size=1&columns=nothing", paged(4, 1, 1, 4, 1, `{}`)},
		{"columns=name&sort=name", `[{"name":"Bat"},{"name":"ant"},{"name":"cat"},{"name":"dog"}]`},
		{"columns=name&sort=body.legs", `[{"name":"Bat"},{"name":"cat"},{"name":"dog"},{"name":"ant"}]`},
		{"columns=name&sort=body.legs&sort_reverse=true",
			`[{"name":"ant"},{"name":"dog"},{"name":"cat"},{"name":"Bat"}]`},
		{"columns=name&sort=nothing", `[{"name":"ant"},{"name":"Bat"},{"name":"cat"},{"name":"dog"}]`},
		{"columns=name&sort_reverse=true", `[{"name":"dog"},{"name":"cat"},{"name":"Bat"},{"name":"ant"}]`},
		{"columns=name&page=2&page_size=3", paged(4, 1, 2, 2, 3, `{"name":"dog"}`)},
		{"columns=name&page=1&name=A", paged(3, 3, 1, 1, 100, `{"name":"ant"},{"name":"Bat"},{"name":"cat"}`)},
		{"columns=name&page=1&name=^b&use_regex=true", paged(1, 1, 1, 1, 100, `{"name":"Bat"}`)},
		{"columns=name&page=1&name=yak", paged(0, 0, 1, 0, 100, ``)},
		// filters apply only to pages
		{"columns=name&name=yak", `[{"name":"ant"},{"name":"Bat"},{"name":"cat"},{"name":"dog"}]`},
	} {
		if got, err := list(t, tt.query); err != nil || got != tt.want {
			t.Errorf("%s: %v\ngot  %s\nwant %s", tt.query, err, got, tt.want)
		}
	}
}

// TestPagesMakeTheList checks that the pages of a list together are the complete sorted list, regardless of the order
// of the items.
func TestPagesMakeTheList(t *testing.T) {
	var all []beast
	for i := range 60 {
		all = append(all, beast{name: fmt.Sprintf("%02d", i*7%60), legs: int64(i % 4)})
	}
	names := func(query string) (out []string) {
		v, _ := url.ParseQuery("columns=name&" + query) // the query is valid
		q, err := ParseQuery(v, MaxPageSize)
		if err != nil {
			t.Fatal(err)
		}
		var b bytes.Buffer
		if err := WriteList(&b, q, Source[beast]{Items: all,
			Order: func(a, b beast) int { return strings.Compare(a.name, b.name) },
			Name:  func(b beast) string { return b.name }, Put: putBeast}); err != nil {
			t.Fatalf("%s: %v", query, err)
		}
		for _, name := range regexp.MustCompile(`"name":"(..)"`).FindAllStringSubmatch(b.String(), -1) {
			out = append(out, name[1])
		}
		return out
	}
	for _, order := range []string{"", "&sort=name", "&sort=body.legs", "&sort=nothing"} {
		want := names(order)
		if order != "&sort=body.legs" && !slices.IsSorted(want) || len(want) != len(all) {
			t.Errorf("%q: %q", order, want)
		}
		for range 2 {
			for _, size := range []int{1, 7, 30, 59, 60, 100} {
				var got []string
				for page := 1; len(got) < len(all); page++ {
					got = append(got, names(fmt.Sprintf("page=%d&page_size=%d%s", page, size, order))...)
				}
				if !slices.Equal(got, want) {
					t.Errorf("%q by %d: got  %q\nwant %q", order, size, got, want)
				}
			}
			order += "&sort_reverse=true"
			slices.Reverse(want)
		}
	}
}

func TestListRefuses(t *testing.T) {
	for _, tt := range []struct{ query, kind string }{
		{"page=0", "invalid_pagination_parameters"}, {"page=-1", "invalid_pagination_parameters"},
		{"page=1&page_size=0", "invalid_pagination_parameters"},
		{"page=1&page_size=501", "invalid_pagination_parameters"},
		{"page=x", "bad_request"},
		{"page=1&page_size=x", "bad_request"},
		{"page=1&name=(&use_regex=true", "bad_request"},
		{"page=2", "page_out_of_range"}, {"page=9223372036854775807&page_size=500", "page_out_of_range"},
	} {
		got, err := list(t, tt.query)
		var e *Error
		if !errors.As(err, &e) || e.Kind != tt.kind || got != "" {
			t.Errorf("%s: %v after %q, want %s", tt.query, err, got, tt.kind)
		}
	}
}

// TestLongList checks that a long list is written in parts, and is still one JSON value.
func TestLongList(t *testing.T) {
	many := make([]int, 20_000)
	for i := range many {
		many[i] = i
	}
	var w pieces
	err := WriteList(&w, &Query{}, Source[int]{Items: many, Put: func(e *Encoder, i int) { e.Int("n", int64(i)) }})
	if err != nil {
		t.Fatal(err)
	}
	var back []struct{ N int }
	if err := json.Unmarshal(w.all, &back); err != nil || len(back) != len(many) || back[19_999].N != 19_999 {
		t.Errorf("%v, %d of %d", err, len(back), len(many))
	}
	if w.most > 2*flushAt {
		t.Errorf("%d bytes came at once", w.most)
	}
	w.full = true
	err = WriteList(&w, &Query{}, Source[int]{Items: many, Put: func(e *Encoder, i int) { e.Int("n", int64(i)) }})
	if err == nil {
		t.Error("nobody heard that the client is gone")
	}
}

type pieces struct {
	all  []byte
	most int
	full bool
}

func (p *pieces) Write(b []byte) (int, error) {
	if p.full {
		return 0, errors.New("gone")
	}
	p.all, p.most = append(p.all, b...), max(p.most, len(b))
	return len(b), nil
}

func TestValues(t *testing.T) {
	e := NewEncoder()
	e.Table("", amqp.Table{
		{Name: "int", Value: int8(-3)},
		{Name: "big", Value: int64(math.MaxInt64)},
		{Name: "double", Value: 1e30},
		{Name: "whole", Value: 2.0},
		{Name: "nan", Value: math.NaN()},
		{Name: "time", Value: amqp.Timestamp(7)},
		{Name: "dec", Value: amqp.Decimal{Scale: 2, Value: 314}},
		{Name: "nested", Value: amqp.Table{{Name: "a", Value: amqp.Array{"x", nil, true}}}},
		{Name: "bytes", Value: []byte("b")},
		{Name: "q\"\\\n\r\t\x01\xff é\u2028", Value: ""},
	})
	want := `{"int":-3,"big":9223372036854775807,"double":1e+30,"whole":2.0,"nan":null,"time":7,"dec":3.14,` +
		`"nested":{"a":["x","undefined",true]},"bytes":"b","q\"\\\n\r\t\u0001` + "\ufffd é\u2028" + `":""}`
	if got := string(e.Bytes()); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

// FuzzString checks that any text becomes a JSON string, which decodes to the same text if that was UTF-8.
func FuzzString(f *testing.F) {
	f.Add("plain")
	f.Add("\x00\"\\\xff\u2028\U0001f407")
	f.Fuzz(func(t *testing.T, s string) {
		e := NewEncoder()
		e.String("", s)
		var back string
		err := json.Unmarshal(e.Bytes(), &back)
		if err != nil || back != strings.ToValidUTF8(s, "\ufffd") && back != eachInvalid(s) {
			t.Errorf("%q is written as %s and read as %q, %v", s, e.Bytes(), back, err)
		}
	})
}

// eachInvalid returns s with one U+FFFD for each byte that is not UTF-8.
func eachInvalid(s string) string { return string([]rune(s)) }

// FuzzQuery checks that the response to any query is JSON or a refusal.
func FuzzQuery(f *testing.F) {
	f.Add("columns=a.b,c&sort=body.legs&page=1&page_size=2&name=x&use_regex=true")
	f.Add("columns=.,..,a..b&sort=.")
	f.Fuzz(func(t *testing.T, query string) {
		v, err := url.ParseQuery(query)
		if err != nil {
			return
		}
		q, err := ParseQuery(v, MaxPageSize)
		if err != nil {
			return
		}
		var b strings.Builder
		err = WriteList(&b, q, Source[beast]{Items: zoo, Name: func(b beast) string { return b.name }, Put: putBeast})
		if err == nil && !json.Valid([]byte(b.String())) {
			t.Errorf("%q: %s", query, b.String())
		}
	})
}

func BenchmarkList(b *testing.B) {
	many := make([]beast, 10_000)
	for i := range many {
		many[i] = beast{"beast-" + strconv.Itoa(i), int64(i), true}
	}
	for b.Loop() {
		var w pieces
		if err := WriteList(&w, &Query{}, Source[beast]{Items: many, Put: putBeast}); err != nil {
			b.Fatal(err)
		}
	}
}
