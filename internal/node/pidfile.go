package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
)

// writePID writes the PID file, if one is configured, for programs that wait for this process.
func (n *Node) writePID() error {
	file := n.Settings().PIDFile
	if file == "" {
		return nil
	}
	err := os.MkdirAll(filepath.Dir(file), 0o755)
	if err == nil {
		err = os.WriteFile(file, []byte(strconv.Itoa(os.Getpid())+"\n"), 0o644)
	}
	if err != nil {
		return fmt.Errorf("write the PID file: %w; choose another file with warren.pid_file", err)
	}
	n.pidFile = file
	return nil
}

func (n *Node) removePID() {
	if n.pidFile != "" {
		os.Remove(n.pidFile)
	}
}
