package kernel

import (
	"bytes"
	"errors"
	"fmt"
	"os/exec"
)

// Run runs a program of the host, and returns all that it printed. Its error has that too.
func Run(program string, arguments ...string) (string, error) {
	return run(exec.Command(program, arguments...))
}

func run(program *exec.Cmd) (string, error) {
	said, err := program.CombinedOutput()
	if said = bytes.TrimSpace(said); err != nil {
		return string(said), fmt.Errorf("running %s: %w: %s", program.Args[0], err, said)
	}
	return string(said), nil
}

// ExitCode returns that of a program that has failed, or -1 if it did not start or was killed.
func ExitCode(err error) int {
	if exit, hasExited := errors.AsType[*exec.ExitError](err); hasExited {
		return exit.ExitCode()
	}
	return -1
}
