package effects

import (
	"strings"

	. "github.com/warrenmq/warren/internal/broker/admission"
	remoting "github.com/warrenmq/warren/internal/test/rocketmqclient"
)

// byRocketMQ makes a request, after a message of each kind has gone to the topic t. A send waits only for some seconds,
// so the client repeats one that has waited in vain.
func byRocketMQ(request func(body string) remoting.Command) probe {
	return func(r *rig) func() {
		c := remoting.New(r.dial(rocketMQPort))
		c.Must(r, remoting.Send("t", 0, "first", nil))
		c.Must(r, remoting.Send("t", 0, "delayed", inAnHour))
		c.Must(r, remoting.Prepare("t", 0, "prepared", "producers", "open"))
		c.Must(r, remoting.Commit("g", "t", 0, 0))
		return func() {
			for held := true; held; {
				answer, _ := c.Call(request(string(r.body)))
				held = strings.Contains(answer.Remark, "takes no messages now")
			}
		}
	}
}

func sendRocketMQ(properties remoting.Fields) probe {
	return byRocketMQ(func(body string) remoting.Command { return remoting.Send("t", 0, body, properties) })
}

func askRocketMQ(request remoting.Command) probe {
	return byRocketMQ(func(string) remoting.Command { return request })
}

var (
	inAnHour            = remoting.Fields{"TIMER_DELAY_SEC": "3600"}
	createRocketMQTopic = []probe{askRocketMQ(remoting.CreateTopic("new", 1)),
		askRocketMQ(remoting.Send("new", 0, "", nil))}
)

var rocketMQ = protocol{"RocketMQ", map[Effect][]probe{
	Append: {sendRocketMQ(nil)},
	Defer: {sendRocketMQ(inAnHour),
		byRocketMQ(func(body string) remoting.Command { return remoting.Prepare("t", 0, body, "producers", "new") })},
	Record: {askRocketMQ(remoting.EndTransaction("open", true)), askRocketMQ(remoting.EndTransaction("open", false)),
		askRocketMQ(remoting.Commit("g", "t", 0, 1))},

	DeclareQueue: createRocketMQTopic, DeclareExchange: createRocketMQTopic, Bind: createRocketMQTopic,
}, []Effect{
	Publish, Retain, Decide, Move, CopyRetained, Will, Replay, StoreOffset, AlterQueue, DeleteQueue, DeleteExchange,
	Unbind, Purge, PurgeDelayed, DeleteRecords, DeleteGroup, DeleteOffsets, AbortTransaction,
}}
