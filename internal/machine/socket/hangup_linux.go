package socket

import "golang.org/x/sys/unix"

// pollHangUp is the event of poll for a peer that has ended its output.
const pollHangUp = unix.POLLRDHUP
