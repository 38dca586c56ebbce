// Package definitions reads and writes the definitions files of RabbitMQ 3.x and 4.x, which contain all declarations
// and settings as JSON. The package handles the format, which differs between versions, and not the meaning of the
// entries. internal/broker imports and exports the entries.
package definitions

import (
	"encoding/json"
	"errors"

	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/term"
)

// A Document is the contents of a definitions file, for a whole broker or for one vhost. Its members are in RabbitMQ's
// order. A section that is nil is not written.
type Document struct {
	RabbitVersion   string `json:"rabbit_version"`
	RabbitMQVersion string `json:"rabbitmq_version,omitempty"`
	ProductName     string `json:"product_name,omitempty"`
	ProductVersion  string `json:"product_version,omitempty"`

	Users            []User            `json:"users,omitzero"`
	VHosts           []VHost           `json:"vhosts,omitzero"`
	Permissions      []Permission      `json:"permissions,omitzero"`
	TopicPermissions []TopicPermission `json:"topic_permissions,omitzero"`
	Parameters       []Parameter       `json:"parameters"`
	GlobalParameters []GlobalParameter `json:"global_parameters,omitzero"`
	Policies         []Policy          `json:"policies"`
	Queues           []Queue           `json:"queues"`
	Exchanges        []Exchange        `json:"exchanges"`
	Bindings         []Binding         `json:"bindings"`

	AccessKeys []AccessKey `json:"access_keys,omitempty"` // Warren's own

	Skipped []error `json:"-"` // an error for each invalid entry that Parse has left out
}

// A User has a Password or a PasswordHash. Permissions, by vhost, may be given here instead of in the Document.
type User struct {
	Name             string                `json:"name"`
	PasswordHash     string                `json:"password_hash"`
	HashingAlgorithm string                `json:"hashing_algorithm"`
	Tags             Words                 `json:"tags"`
	Limits           Object                `json:"limits"`
	Password         string                `json:"password,omitempty"`
	Permissions      map[string]Permission `json:"permissions,omitempty"`
}

// A VHost has its metadata at the top level or in the member metadata, depending on RabbitMQ's version.
type VHost struct {
	Name             string     `json:"name"`
	Description      *string    `json:"description,omitempty"`
	Tags             Words      `json:"tags,omitzero"`
	DefaultQueueType string     `json:"default_queue_type,omitempty"`
	Tracing          *bool      `json:"tracing,omitempty"`
	Protected        *bool      `json:"protected_from_deletion,omitempty"`
	Limits           Limits     `json:"limits,omitempty"`
	Metadata         *VHostMeta `json:"metadata,omitempty"`
}

// VHostMeta is a VHost's metadata, combined from both places.
type VHostMeta struct {
	Description      *string `json:"description,omitempty"`
	Tags             Words   `json:"tags,omitzero"`
	DefaultQueueType string  `json:"default_queue_type,omitempty"`
	Tracing          *bool   `json:"tracing,omitempty"`
	Protected        *bool   `json:"protected_from_deletion,omitempty"`
}

// Limits are a VHost's limits by name. Some versions of RabbitMQ write the limits here as well as in the parameter
// vhost-limits.
type Limits map[string]any

// UnmarshalJSON accepts an object, as written by 4.3, and a list of objects with name and value or of pairs, as written
// by rabbitmqctl 3.10.
func (l *Limits) UnmarshalJSON(b []byte) error {
	v, err := term.Parse(b)
	if err != nil {
		return err
	}
	*l = Limits{}
	switch v := v.(type) {
	case nil:
		return nil
	case map[string]any:
		*l = v
		return nil
	case []any:
		for _, limit := range v {
			var name, value any
			switch limit := limit.(type) {
			case map[string]any:
				name, value = limit["name"], limit["value"]
			case []any:
				if len(limit) == 2 {
					name, value = limit[0], limit[1]
				}
			}
			s, ok := name.(string)
			if !ok {
				return errors.New("one of the limits has no name")
			}
			(*l)[s] = value
		}
		return nil
	}
	return &json.UnmarshalTypeError{Value: kindOf(v), Type: objectType}
}

// MarshalJSON writes an object.
func (l Limits) MarshalJSON() ([]byte, error) { return Object(l).MarshalJSON() }

// A Permission defines a user's access to a vhost.
type Permission struct {
	User      string `json:"user,omitempty"`
	VHost     string `json:"vhost,omitempty"`
	Configure string `json:"configure"`
	Write     string `json:"write"`
	Read      string `json:"read"`
}

// A TopicPermission restricts the keys that a user may use with an exchange.
type TopicPermission struct {
	User     string `json:"user"`
	VHost    string `json:"vhost"`
	Exchange string `json:"exchange"`
	Write    string `json:"write"`
	Read     string `json:"read"`
}

// An AccessKey has its secret only in encrypted form.
type AccessKey struct {
	ID              string `json:"id"`
	User            string `json:"user"`
	VHost           string `json:"vhost"`
	EncryptedSecret string `json:"encrypted_secret"`
}

// A Parameter configures a component in a vhost. Limits and operator policies are parameters too.
type Parameter struct {
	Value     Value  `json:"value"`
	VHost     string `json:"vhost,omitempty"`
	Component string `json:"component"`
	Name      string `json:"name"`
	// Author is Warren's own. It is not part of Value, where RabbitMQ would refuse it.
	Author parameter.Author `json:"defined_by,omitzero"`
}

// A GlobalParameter belongs to no vhost.
type GlobalParameter struct {
	Name  string `json:"name"`
	Value Value  `json:"value"`
}

// A Policy is a user policy.
type Policy struct {
	VHost      string `json:"vhost,omitempty"`
	Name       string `json:"name"`
	Pattern    string `json:"pattern"`
	ApplyTo    string `json:"apply-to"`
	Definition Object `json:"definition"`
	Priority   Value  `json:"priority"`
}

// A Queue may have its type next to the arguments, as in 4.x. It is durable unless the file specifies otherwise.
type Queue struct {
	Name       string `json:"name"`
	VHost      string `json:"vhost,omitempty"`
	Type       string `json:"type,omitempty"`
	Durable    bool   `json:"durable"`
	AutoDelete bool   `json:"auto_delete"`
	Arguments  Object `json:"arguments"`

	// These members are Warren's own, for a queue that was changed. RabbitMQ ignores them.
	Aliases          []string `json:"aliases,omitempty"`
	FormerNames      []string `json:"former_names,omitempty"`      // the first name first
	EarlierArguments []Object `json:"earlier_arguments,omitempty"` // with which a declaration still succeeds

	NameGenerations map[string]int64 `json:"name_generations,omitempty"` // see exchange.Names
}

// UnmarshalJSON sets Durable if the member is missing, as RabbitMQ does. Files written by hand often omit it.
func (q *Queue) UnmarshalJSON(b []byte) error {
	type plain Queue
	read := plain{Durable: true}
	err := decode(b, &read)
	*q = Queue(read)
	return err
}

// An Exchange is a declared exchange. It is durable unless the file specifies otherwise.
type Exchange struct {
	Name       string `json:"name"`
	VHost      string `json:"vhost,omitempty"`
	Type       string `json:"type"`
	Durable    bool   `json:"durable"`
	AutoDelete bool   `json:"auto_delete"`
	Internal   bool   `json:"internal"`
	Arguments  Object `json:"arguments"`
}

// UnmarshalJSON sets Durable if the member is missing, as for queues. RabbitMQ requires the member.
func (x *Exchange) UnmarshalJSON(b []byte) error {
	type plain Exchange
	read := plain{Durable: true}
	err := decode(b, &read)
	*x = Exchange(read)
	return err
}

// A Binding leads from an exchange to a queue or an exchange, depending on DestinationType.
type Binding struct {
	Source          string `json:"source"`
	VHost           string `json:"vhost,omitempty"`
	Destination     string `json:"destination"`
	DestinationType string `json:"destination_type"`
	RoutingKey      string `json:"routing_key"`
	Arguments       Object `json:"arguments"`
}

// A Value is any JSON value, see internal/definitions/term.
type Value struct{ Any any }

// UnmarshalJSON preserves integers.
func (v *Value) UnmarshalJSON(b []byte) (err error) {
	v.Any, err = term.Parse(b)
	return err
}

// MarshalJSON writes the value in the same form.
func (v Value) MarshalJSON() ([]byte, error) { return []byte(term.JSON(v.Any)), nil }

// An Object contains values by name. RabbitMQ sometimes writes an empty Object as a list.
type Object map[string]any

// UnmarshalJSON accepts an object or an empty list.
func (o *Object) UnmarshalJSON(b []byte) error {
	if string(b) == "{}" { // shortcut for most of the bindings, of which a file may have a million
		*o = Object{}
		return nil
	}
	v, err := term.Parse(b)
	if err != nil {
		return err
	}
	switch v := v.(type) {
	case map[string]any:
		*o = v
		return nil
	case []any:
		if len(v) == 0 {
			*o = nil
			return nil
		}
	case nil:
		return nil
	}
	return &json.UnmarshalTypeError{Value: kindOf(v), Type: objectType}
}

// MarshalJSON writes an object, even if it is empty.
func (o Object) MarshalJSON() ([]byte, error) {
	if o == nil {
		return []byte("{}"), nil
	}
	return []byte(term.JSON(map[string]any(o))), nil
}

// Words are a list of strings. Older files have one string with commas instead.
type Words []string

// MarshalJSON writes a list, even if it is empty.
func (w Words) MarshalJSON() ([]byte, error) { return json.Marshal(append([]string{}, w...)) }

// UnmarshalJSON accepts both forms.
func (w *Words) UnmarshalJSON(b []byte) error {
	var list []string
	err := json.Unmarshal(b, &list)
	if err == nil {
		*w = list
		return nil
	}
	var s string
	if json.Unmarshal(b, &s) != nil {
		return err
	}
	*w = append(Words{}, term.Elements(s)...) // not nil, which means that there is no such member
	return nil
}

// Metadata describes a vhost.
type Metadata struct {
	Description      string
	Tags             []string
	DefaultQueueType string // for queues declared without x-queue-type; "": classic
	Tracing          bool
	Protected        bool // the vhost cannot be deleted
}
