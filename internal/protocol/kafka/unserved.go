package kafka

import (
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A request that the node does not serve gets an error, because some clients send a request without asking whether it
// is offered. The requests of Kafka's tools are even offered: the tools print only the texts of responses.

// The reasons for refusing the requests of Kafka's tools.
var (
	noACLs = refusal{securityDisabled,
		"Warren has permissions instead of ACLs: use mqctl set_permissions and mqctl list_permissions"}
	noClientQuotas = refusal{unsupportedVersion, "Warren has quotas for users and vhosts: use mqctl set_user_limits"}
	noCredentials  = refusal{unsupportedVersion, "Warren's users are managed with mqctl add_user and change_password"}
	noShareReset   = refusal{unsupportedVersion,
		"a share group has the subscription GROUP:TOPIC: use mqctl rewind_queue or mqctl purge_queue"}
	noSteering = refusal{unsupportedVersion,
		"Warren places replicas and elects leaders itself: see mqctl cluster_status and mqctl rebalance"}
)

// unserved returns the api for a request that the node does not offer; nil if the request is unknown.
func unserved(key kmsg.Key) *api {
	req := kmsg.RequestForKey(int16(key))
	if req == nil {
		return nil
	}
	why := refusal{unsupportedVersion, "Warren does not serve the request " + key.Name()}
	return &api{key, 0, req.MaxVersion(), false, why.answer}
}

// answer is the api.handle that refuses any request.
func (r refusal) answer(c *conn, req kmsg.Request, resp kmsg.Response) {
	r.fill(reflect.ValueOf(req).Elem(), reflect.ValueOf(resp).Elem())
	if r.code != securityDisabled { // consoles ask for ACLs all the time
		c.Warn("request refused", r.text)
	}
}

// fill sets the error in a structure of a response. asked is the corresponding value of the request: a structure, or
// the number of a partition. Each element of an array in asked gets a result, if the response has a place for that.
func (r refusal) fill(asked, result reflect.Value) {
	if d, ok := result.Addr().Interface().(interface{ Default() }); ok && !result.FieldByName("Version").IsValid() {
		d.Default()
	}
	code := result.FieldByName("ErrorCode")
	if code.IsValid() {
		code.SetInt(int64(r.code))
	}
	if message := result.FieldByName("ErrorMessage"); message.IsValid() {
		message.Set(reflect.ValueOf(&r.text))
	}
	if asked.Kind() != reflect.Struct {
		if p := result.FieldByName("Partition"); p.IsValid() && p.Type() == asked.Type() {
			p.Set(asked)
		}
		return
	}
	for field, to := range result.Fields() {
		from := asked.FieldByName(field.Name)
		if field.Name == "User" { // of AlterUserScramCredentials
			from = asked.FieldByName("Name")
		}
		if !from.IsValid() && !code.IsValid() && isArray(to) { // as in "Creations" and "Results"
			from = firstArray(asked)
		}
		switch {
		case !from.IsValid() || field.Name == "UnknownTags" || field.Name == "ErrorCode":
		case from.Type() == to.Type():
			to.Set(from)
		case isArray(to) && from.Kind() == reflect.Slice:
			to.Set(reflect.MakeSlice(to.Type(), from.Len(), from.Len()))
			for i := range from.Len() {
				r.fill(from.Index(i), to.Index(i))
			}
		}
	}
}

func isArray(v reflect.Value) bool {
	return v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Struct
}

// firstArray returns the first field of a structure that is an array with elements; the zero Value if there is none.
func firstArray(v reflect.Value) reflect.Value {
	for _, field := range v.Fields() {
		if isArray(field) && field.Len() > 0 {
			return field
		}
	}
	return reflect.Value{}
}
