package view

import (
	"net/url"
	"strings"
	"testing"
)

func TestConditions(t *testing.T) {
	type queue struct {
		name, policy string
		messages     int64
	}
	src := Source[queue]{Items: []queue{{"a", "", 0}, {"b", "", 7}, {"c", "p", 7}, {"d", "p", 0}},
		Name: func(q queue) string { return q.name },
		Put: func(e *Encoder, q queue) {
			e.String("name", q.name)
			if q.policy != "" {
				e.String("policy", q.policy)
			}
			e.Int("messages", q.messages)
		}}
	for query, want := range map[string]string{
		"has=messages": "bc", "lacks=messages": "ad", "has=messages,policy": "c", "has=messages&lacks=policy": "b",
		"lacks=policy&sort=name&sort_reverse=true": "ba", "has=nothing": "",
	} {
		v, err := url.ParseQuery("page=1&columns=name&" + query)
		if err != nil {
			t.Fatal(err)
		}
		q, err := ParseQuery(v, MaxPageSize)
		if err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		if err := WriteList(&out, q, src); err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, it := range src.Items {
			if strings.Contains(out.String(), `{"name":"`+it.name+`"}`) {
				got += it.name
			}
		}
		if query == "lacks=policy&sort=name&sort_reverse=true" &&
			strings.Index(out.String(), `"b"`) < strings.Index(out.String(), `"a"`) {
			got = "ba"
		}
		if got != want {
			t.Errorf("%s keeps %q, want %q: %s", query, got, want, out.String())
		}
	}
}
