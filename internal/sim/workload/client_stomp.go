package workload

import (
	"bufio"
	"fmt"
	"net"
	"strings"

	"github.com/warrenmq/warren/internal/sim/history"
)

// stomp publishes to a queue with STOMP 1.2. After a failed write the next read fails too.
func stomp(queue string) protocol {
	return protocol{"stomp", 61613, func(conn net.Conn) (sender, error) {
		in := bufio.NewReader(conn)
		expect := func(start string) error {
			frame, err := in.ReadString(0)
			if err == nil && !strings.HasPrefix(strings.TrimSpace(frame), start) {
				err = fmt.Errorf("got %q", frame)
			}
			return err
		}
		fmt.Fprint(conn, "CONNECT\naccept-version:1.2\nhost:/\nlogin:guest\npasscode:guest\n\n\x00")
		return func(batch []history.Message, confirm func(history.Message)) error {
			for _, m := range batch {
				fmt.Fprintf(conn, "SEND\ndestination:/amq/queue/%s\npersistent:true\nkey:%s\nreceipt:%d\n\n%s\x00",
					queue, m.Key(), m.Number, m.Body())
			}
			for _, m := range batch {
				if err := expect(fmt.Sprintf("RECEIPT\nreceipt-id:%d\n", m.Number)); err != nil {
					return err
				}
				confirm(m)
			}
			return nil
		}, expect("CONNECTED")
	}}
}
