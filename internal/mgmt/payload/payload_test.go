package payload

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/warrenmq/warren/internal/config"
)

func decoded(t testing.TB, d *Decoder, body string) string {
	got, err := d.Decode(t.Context(), []byte(body), "")
	if err != nil {
		return "error: " + err.Error()
	}
	return strings.TrimSpace(got.Format + " " + string(got.JSON))
}

func TestWithoutASchema(t *testing.T) {
	for body, want := range map[string]string{
		"plain text": "", "\nnews": "", `{"a": 1}`: "", "": "",
		"\x08\x96\x01":                      `protobuf {"1":150}`,
		"\x12\x02hi\x1a\x02\x08\x01":        `protobuf {"2":"hi","3":{"1":1}}`,
		"\x08\x01\x08\x02\x15\x00\x00\xc0?": `protobuf {"1":[1,2],"2":1.5}`,
		"\x12\x02\xff\xfe":                  `protobuf {"2":"base64://4="}`,
		"\x12\x09hi":                        "error: the body is neither text nor Protobuf, and names no schema",
		"\x00\x00\x00\x00\x07\x54": "error: the body seems to name schema 7, and " +
			"warren.schema_registry.url is not set",
		strings.Repeat("\x08\x01", BodyMax): "error: bodies of more than 256 KiB are not decoded",
	} {
		if got := decoded(t, new(Decoder), body); got != want {
			t.Errorf("%.40q: %s, want %s", body, got, want)
		}
	}
}

// schemas has the answers of a registry, by path.
var schemas = map[string]map[string]any{
	"/schemas/ids/1": {"schema": `{"type": "record", "name": "Order", "fields": [
		{"name": "id", "type": "long"}, {"name": "note", "type": ["null", "string"]}]}`},
	"/schemas/ids/2": {
		"schemaType": "PROTOBUF",
		"references": []any{map[string]any{"name": "sum.proto", "subject": "sum", "version": 1}},
		"schema": `syntax = "proto3"; import "sum.proto";
			message Id { int32 id = 1; } message Order { Sum total = 1; }`,
	},
	"/subjects/sum/versions/1": {
		"schemaType": "PROTOBUF", "schema": `syntax = "proto3"; message Sum { int32 cents = 1; }`,
	},
	"/schemas/ids/3": {"schemaType": "JSON", "schema": "{}"},
	"/schemas/ids/4": {"schemaType": "PROTOBUF", "schema": `syntax = "proto3"; import "payload.go";`},
}

func startRegistry(t testing.TB) (d *Decoder, requests *atomic.Int32) {
	requests = new(atomic.Int32)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		if user, password, _ := r.BasicAuth(); user != "ann" || password != "secret" || schemas[r.URL.Path] == nil {
			w.WriteHeader(http.StatusNotFound)
		}
		json.NewEncoder(w).Encode(schemas[r.URL.Path])
	}))
	t.Cleanup(server.Close)
	return New(config.SchemaRegistry{URL: server.URL, User: "ann", Password: "secret"}), requests
}

func framed(id byte, data string) string { return string([]byte{0, 0, 0, 0, id}) + data }

func TestWithARegistry(t *testing.T) {
	d, requests := startRegistry(t)
	for round := range 2 {
		for body, want := range map[string]string{
			framed(1, "\x54\x02\x04hi"):           `avro {"id":42,"note":"hi"}`,
			framed(1, "\x54\x00\x00"):             "error: the body does not fit schema 1: 1 bytes are left over",
			framed(2, "\x00\x08\x07"):             `protobuf {"id":7}`,
			framed(2, "\x02\x02\x0a\x02\x08\x05"): `protobuf {"total":{"cents":5}}`,
			framed(2, "\x02\x04"):                 "error: the body does not fit schema 2: the schema lacks",
			framed(3, `{"a": 1}`):                 `json {"a":1}`,
			framed(4, "\x00"):                     "error: schema 4: ",
			framed(9, "\x54"):                     "error: schema 9: the schema registry answers 404",
		} {
			if got := decoded(t, d, body); !strings.HasPrefix(got, want) {
				t.Errorf("%q: %s, want %s", body, got, want)
			}
		}
		if n := requests.Load(); round == 0 && n != 6 || n > 8 { // only a failure expires
			t.Errorf("%d requests after round %d", n, round)
		}
	}
	silent := New(config.SchemaRegistry{URL: "http://127.0.0.1:1"})
	if got := decoded(t, silent, framed(1, "\x54")); got != "error: schema 1: "+errSilent.Error() {
		t.Error(got)
	}
}

func TestCondition(t *testing.T) {
	const body = `{"user": {"id": 42, "e.mail": "a@b"}, "items": [{"sku": "a7"}, {"sku": "b8"}], "tags": ["new"]}`
	for text, want := range map[string]string{
		"user.id": "true", "$.user.id=42": "true", "user.id==4": "false", "user.name": "false", "us*": "false",
		`user['e.mail']="a@b"`: "true", "items[1].sku=b8": "true", "items[0].sku=b8": "false",
		"items[*].sku=b8": "true", "tags[*]=new": "true", "tags=new": "true", "@this": "false",
		"": "error", "a[": "error", "a..b": "error", "items[?(@.sku)]": "error",
	} {
		got := "error"
		if c, err := ParseCondition(text); err == nil {
			got = fmt.Sprint(c.Matches([]byte(body)))
		}
		if got != want {
			t.Errorf("%s: %s, want %s", text, got, want)
		}
	}
}

func FuzzDecode(f *testing.F) {
	d, _ := startRegistry(f)
	f.Add([]byte("\x12\x02hi\x1a\x02\x08\x01"), "3.1=1")
	f.Add([]byte(framed(1, "\x54\x02\x04hi")), "note")
	f.Add([]byte(framed(2, "\x02\x02\x0a\x02\x08\x05")), "$.total[*]")
	f.Fuzz(func(t *testing.T, body []byte, path string) {
		got, err := d.Decode(t.Context(), body, "")
		if err == nil && got.JSON != nil && !json.Valid(got.JSON) {
			t.Errorf("%q becomes %s", body, got.JSON)
		}
		if c, err := ParseCondition(path); err == nil {
			c.Matches(got.JSON)
			c.Matches(body)
		}
	})
}
