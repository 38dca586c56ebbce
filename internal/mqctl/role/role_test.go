package role

import (
	"slices"
	"strings"
	"testing"
)

// allows judges a question such as "write amq.topic devices.ann.x" as the broker does, for the user ann.
func (r Rights) allows(question string) bool {
	words := strings.Fields(question)
	action := map[string]string{"configure": configure, "write": write, "read": read}[words[0]]
	keys, limited := r.Keys[words[1]]
	return matches(r.of(action), words[1]) &&
		(len(words) < 3 || !limited || matches(strings.ReplaceAll(keys.of(action), username, "ann"), words[2]))
}

func list(names ...string) []string { return names }

var roles = []struct {
	Role
	yes, no, words string
}{
	{Role{Name: "producer", Topics: list("a.b")}, "write a.b, write a.b-12",
		"write aXb, write a.b-x, write a.b-2027, write xa.b, read a.b-0, configure a.b, write amq.default a.b-0",
		"write to the topic a.b"},
	{Role{Name: "producer", Queues: list("q|.*", "r"), Exchanges: list("x")},
		"write amq.default q|.*, write amq.default r, configure r, write x k",
		"write amq.default q, write amq.default rr, read r, configure x",
		"declare and delete the queue q|.*; the queue r\nwrite to the exchange x; the queue q|.*; the queue r"},
	{Role{Name: "consumer", Topics: list("t"), Groups: list("g.h")}, "read t, read t-0, read g.h",
		"write t-0, read g.h-0, write %RETRY%g.h", "read from the topic t; the group or exchange g.h"},
	{Role{Name: "consumer", Groups: list("n|g")},
		"read n|g, read %RETRY%n|g-0, configure %RETRY%n|g, write %DLQ%n|g-0, configure %DLQ%n|g-0, read %DLQ%n|g",
		"read %DLQ%n|g-0, read %RETRY%n|g-1, write %RETRY%n|g-0-0, configure %DLQ%n|g2, read g, read %RETRY%n",
		"write to the topic %RETRY%n|g; the topic %DLQ%n|g\n" +
			"read from the group or exchange n|g; the topic %RETRY%n|g; the exchange %DLQ%n|g"},
	{Role{Name: "consumer", Topics: list("%DLQ%n|g")}, "read %DLQ%n|g-0", "write %DLQ%n|g-0", "the topic %DLQ%n|g"},
	{Role{Name: "consumer", Queues: list("q"), Exchanges: list("amq.topic")}, "read q, write q, read amq.topic #",
		"write amq.topic k, write amq.default q",
		"declare and delete the queue q\nwrite to the queue q\nread from the queue q; the group or exchange amq.topic"},
	{Role{Name: "device"},
		"write amq.topic devices.ann.x, read amq.topic devices.ann.#, read mqtt-subscription-annqos1",
		"write amq.topic devices.anna.x, read amq.topic devices.#, read mqtt-subscription-ann-2qos1",
		"read from the MQTT topics devices/{username}/#; the MQTT session of the client id ann"},
	{Role{Name: "device", Topics: list("s/+", "cmd/ann"), ClientID: "7"},
		"read amq.topic s.*, write amq.topic s.1, read amq.topic cmd.ann, configure mqtt-subscription-7qos0",
		"read amq.topic s.#, write amq.topic s.1.2, read amq.topic devices.ann, read mqtt-subscription-annqos1",
		"read from the MQTT topics s/+, cmd/{username}; the MQTT session of the client id 7"},
	{Role{Name: "device", Topics: list("$share/g/s/#"), ReadOnly: true},
		"read amq.topic s.#, read mqtt-subscription-$share/g/s/#, write mqtt-subscription-annqos1",
		"write amq.topic s.1, read mqtt-subscription-$share/h/s/#", "the queue mqtt-subscription-$share/g/s/#"},
	{Role{Name: "app"}, "configure x, write amq.default q, read amq.topic #", "", "read from everything"},
	{Role{Name: "monitor"}, "", "configure x, write x, read x", ""},
}

func questions(text string) []string { return slices.DeleteFunc(strings.Split(text, ", "), isEmpty) }
func isEmpty(s string) bool          { return s == "" }

func TestRoles(t *testing.T) {
	for _, tt := range roles {
		r, err := tt.Rights("ann")
		if err != nil {
			t.Fatal(err)
		}
		for _, q := range questions(tt.yes + ", " + tt.no) {
			if want := slices.Contains(questions(tt.yes), q); r.allows(q) != want {
				t.Errorf("%+v: %s is %v in %+v", tt.Role, q, !want, r)
			}
		}
		if words := strings.Join(r.Explain(), "\n"); !strings.HasSuffix(words, tt.words) {
			t.Errorf("%+v is explained as\n%s", tt.Role, words)
		}
	}
}

// A sum allows exactly what one of its parts allows, also if a person has written the first part.
func TestAdd(t *testing.T) {
	all := []Rights{
		{Permission: Permission{"(?i)^X$", "^amq\\.", "^$"}},
		{Permission: Permission{"^a$|", "", ".*"}, Keys: map[string]Permission{MQTTExchange: {"", ".*", "^s"}}},
		{Keys: map[string]Permission{DefaultExchange: {Write: "^q$"}}},
	}
	byHand := len(all)
	asked := list("configure R", "configure X", "write amq.default q", "read amq.topic s.9")
	for _, tt := range roles {
		r, _ := tt.Rights("ann")
		all, asked = append(all, r), append(asked, questions(tt.yes+", "+tt.no)...)
	}
	for _, a := range all {
		for _, b := range all[byHand:] {
			sum := a.Add(b)
			for _, q := range asked {
				if sum.allows(q) != (a.allows(q) || b.allows(q)) {
					t.Errorf("%s is %v in\n%+v, the sum of\n%+v and\n%+v", q, sum.allows(q), sum, a, b)
				}
			}
			if again := sum.Add(b); again.Permission != sum.Permission {
				t.Errorf("%+v grows to %+v when it gets the same role again", sum, again)
			}
		}
	}
}

func TestRefusals(t *testing.T) {
	for want, r := range map[string]Role{
		"there is no role 'root'":          {Name: "root"},
		"the role app takes no --queue":    {Name: "app", Queues: list("q")},
		"--queue needs a name":             {Name: "consumer", Queues: list("")},
		"a producer needs":                 {Name: "producer"},
		"a consumer needs":                 {Name: "consumer"},
		"the --queue that it binds":        {Name: "consumer", Topics: list("t"), Exchanges: list("x")},
		"for MQTT use the role device":     {Name: "producer", Topics: list("a/b")},
		"'a/#/b' is not a filter of MQTT":  {Name: "device", Topics: list("a/#/b")},
		"'a/*' is not a filter of MQTT":    {Name: "device", Topics: list("a/*")},
		"amq.default reaches every queue":  {Name: "producer", Exchanges: list("amq.default")},
		"amq.topic is one of the broker's": {Name: "producer", Topics: list("amq.topic")},
	} {
		if _, err := r.Rights("ann"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want %q", r, err, want)
		}
	}
	if _, err := (Role{Name: "device"}).Rights("#"); err == nil {
		t.Error("a device may be called #")
	}
}
