package config

import (
	"encoding/json"
	"strings"

	"github.com/warrenmq/warren/internal/config/erlang"
)

// shovelMembers maps the paths of settings in an Erlang file to the members of a shovel's definition. Like RabbitMQ it
// includes the format from before version 3.7, with sources and destinations.
var shovelMembers = map[string]string{
	"ack_mode":                               "ack-mode",
	"reconnect_delay":                        "reconnect-delay",
	"source.protocol":                        "src-protocol",
	"source.uris":                            "src-uri",
	"source.queue":                           "src-queue",
	"source.prefetch_count":                  "src-prefetch-count",
	"source.delete_after":                    "src-delete-after",
	"source.consumer_args":                   "src-consumer-args",
	"source.declarations":                    "src-declarations",
	"source.source_address":                  "src-address",
	"destination.protocol":                   "dest-protocol",
	"destination.uris":                       "dest-uri",
	"destination.declarations":               "dest-declarations",
	"destination.add_forward_headers":        "dest-add-forward-headers",
	"destination.add_timestamp_header":       "dest-add-timestamp-header",
	"destination.publish_properties":         "dest-publish-properties",
	"destination.publish_fields.exchange":    "dest-exchange",
	"destination.publish_fields.routing_key": "dest-exchange-key",
	"destination.target_address":             "dest-address",
	"destination.properties":                 "dest-properties",
	"destination.application_properties":     "dest-application-properties",
	"destination.message_annotations":        "dest-message-annotations",

	"sources.broker":             "src-uri",
	"sources.brokers":            "src-uri",
	"sources.declarations":       "src-declarations",
	"queue":                      "src-queue",
	"prefetch_count":             "src-prefetch-count",
	"destinations.broker":        "dest-uri",
	"destinations.brokers":       "dest-uri",
	"destinations.declarations":  "dest-declarations",
	"add_forward_headers":        "dest-add-forward-headers",
	"add_timestamp_header":       "dest-add-timestamp-header",
	"publish_properties":         "dest-publish-properties",
	"publish_fields.exchange":    "dest-exchange",
	"publish_fields.routing_key": "dest-exchange-key",
}

// shovelOf converts a shovel in an Erlang file to a definition.
func shovelOf(settings erlang.Term) map[string]any {
	out := map[string]any{}
	for _, s := range settings.Items {
		place, value, ok := pair(s)
		if !ok {
			continue
		}
		if shovelMember(out, place, value) {
			continue
		}
		for _, s := range value.Items {
			name, value, _ := pair(s)
			if name == "publish_fields" {
				for _, s := range value.Items {
					field, value, _ := pair(s)
					shovelMember(out, place+"."+name+"."+field, value)
				}
				continue
			}
			shovelMember(out, place+"."+name, value)
		}
	}
	return out
}

// shovelMember stores a value, and reports whether the definition has a member for it.
func shovelMember(out map[string]any, path string, value erlang.Term) bool {
	member, ok := shovelMembers[path]
	switch {
	case !ok:
		return false
	case strings.HasSuffix(member, "-declarations"):
		all := []any{}
		for _, d := range value.Items {
			name, arguments, ok := pair(d)
			if !ok {
				name = d.Text // 'queue.declare' without arguments
			}
			all = append(all, map[string]any{name: object(arguments)})
		}
		out[member] = all
	case strings.HasSuffix(member, "-args"), strings.HasSuffix(member, "-properties"),
		strings.HasSuffix(member, "-annotations"):
		out[member] = object(value)
	case member == "ack-mode":
		out[member] = strings.ReplaceAll(value.Text, "_", "-")
	default:
		out[member] = jsonOf(value)
	}
	return true
}

// object converts properties to a JSON object. A property is {name, value}, {name, type, value} as in an AMQP table, or
// just a name, which means true.
func object(t erlang.Term) map[string]any {
	out := map[string]any{}
	for _, item := range t.Items {
		switch n := len(item.Items); {
		case item.Kind == erlang.Atom:
			out[item.Text] = true
		case n < 2:
		case item.Items[0].Text == "arguments" || item.Items[0].Text == "headers":
			out[item.Items[0].Text] = object(item.Items[n-1])
		default:
			out[item.Items[0].Text] = jsonOf(item.Items[n-1])
		}
	}
	return out
}

func jsonOf(t erlang.Term) any {
	switch t.Kind {
	case erlang.Atom:
		if t.Text == "true" || t.Text == "false" {
			return t.Text == "true"
		}
	case erlang.Integer, erlang.Float:
		return json.Number(t.Text)
	case erlang.List, erlang.Tuple:
		out := []any{}
		for _, item := range t.Items {
			out = append(out, jsonOf(item))
		}
		return out
	case erlang.Map:
		out := map[string]any{}
		for i := 0; i+1 < len(t.Items); i += 2 {
			out[t.Items[i].Text] = jsonOf(t.Items[i+1])
		}
		return out
	}
	return t.Text
}
