package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestDefaultStreamListeners(t *testing.T) {
	const tls = "ssl_options.certfile = c\nssl_options.keyfile = k\n"
	for _, tt := range []struct{ text, want string }{
		{"", "[{default :5552}]"},
		{"listeners.tcp.a = 127.0.0.1:5672\nlisteners.tcp.b = ::1:5672", "[{a 127.0.0.1:5552} {b [::1]:5552}]"},
		{"listeners.tcp.a = 5673", "[{a :5553}]"},
		{"listeners.tcp.a = 5671\nlisteners.tcp.b = 10.0.0.1:5680", "[{a :0} {b 10.0.0.1:0}]"},
		{"management.tcp.port = 5552", "[{default :0}]"},
		{tls + "listeners.tcp = none\nlisteners.ssl.a = 5671", "[]"},
		{tls + "stream.listeners.ssl.a = 5551", "[{default :5552}]"},
		{"stream.listeners.tcp = none", "[]"},
		{"stream.listeners.tcp.a = 1", "[]"},
	} {
		c, _, err := load(t, tt.text)
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(c.DefaultStreamListeners()); got != tt.want {
			t.Errorf("%q gives %s, want %s", tt.text, got, tt.want)
		}
	}
}

func TestStreamArguments(t *testing.T) {
	advertised := func(c *Config) any { return c.StreamPorts.Advertised }
	for _, tt := range []struct {
		args  string
		field func(*Config) any
		want  string
	}{
		{"advertised_host localhost -rabbitmq_stream advertised_port 5553", advertised, "{localhost 5553}"},
		{`advertised_host "mq.example"`, advertised, "{mq.example 0}"},
		{`advertised_host <<"mq">>`, advertised, "{mq 0}"},
		{"advertised_host 10.0.0.1", advertised, "{10.0.0.1 0}"},
		{"advertised_host mq-1.example", advertised, "{mq-1.example 0}"},
		{"advertised_host undefined -rabbitmq_stream advertised_port undefined", advertised, "{ 0}"},
		{`tcp_listeners [5553,{"::1",5554}]`, func(c *Config) any { return c.StreamPorts.Listeners },
			"[{1 :5553} {2 [::1]:5554}]"},
		{"tcp_listeners []", func(c *Config) any { return c.DefaultStreamListeners() }, "[]"},
		{"tcp_listen_options [{backlog,128},{recbuf,4096}] -rabbitmq_stream num_tcp_acceptors 5",
			func(c *Config) any { return []int{c.StreamPorts.TCP.ReceiveBuffer, c.TCP.ReceiveBuffer} }, "[4096 0]"},
	} {
		c, warnings, err := load(t, "", "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=-rabbitmq_stream "+tt.args)
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(tt.field(c)); got != tt.want {
			t.Errorf("%s gives %s, want %s", tt.args, got, tt.want)
		}
		if strings.Contains(warnings, "ignored") {
			t.Errorf("%s: %s", tt.args, warnings)
		}
	}
}
