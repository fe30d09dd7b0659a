package probe

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"regexp"
	"syscall"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/service"
)

// For what one order begins and a later one ends. A second process holds it meanwhile, and ends it if that order never comes.

const isHolder = "CNI_MIGRATE_HOLDS"

var plainToken = regexp.MustCompile(`^[0-9a-f]{1,32}$`)

func socketOf(token string) string { return "/run/cni-migrate-held." + token }

// hold returns what begin answers in that process. There it does not return, unless begin fails.
func hold[Answer, Ending any](order any, token string, forMs int, begin func() (Answer, func() Ending, error)) (answer Answer, err error) {
	if !plainToken.MatchString(token) {
		return answer, fmt.Errorf("%q is no token", token)
	}
	if os.Getenv(isHolder) == "" {
		return answer, startHolder(order, &answer)
	}
	stopped := service.Stopped()
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: socketOf(token)})
	if err != nil {
		return answer, err
	}
	answer, end, err := begin()
	if err != nil {
		return answer, errors.Join(err, listener.Close())
	}
	// The first process reads until these are closed.
	_ = json.NewEncoder(os.Stdout).Encode(answer)
	_, _ = unix.Dup3(0, 1, 0), unix.Dup3(0, 2, 0)
	go func() {
		<-stopped
		_ = listener.Close()
	}()
	_ = listener.SetDeadline(after(forMs))
	asker, unasked := listener.Accept()
	ending := end()
	if _ = listener.Close(); unasked == nil {
		_ = json.NewEncoder(asker).Encode(ending)
	}
	os.Exit(0)
	return answer, nil
}

func startHolder(order, answer any) error {
	given, err := json.Marshal(order)
	if err != nil {
		return err
	}
	holder := exec.Command("/proc/self/exe", os.Args[1])
	holder.Args[0], holder.Dir, holder.Env = os.Args[0], "/", append(os.Environ(), isHolder+"=1")
	holder.Stdin, holder.SysProcAttr = bytes.NewReader(given), &syscall.SysProcAttr{Setsid: true}
	output, err := holder.StdoutPipe()
	if err != nil {
		return err
	}
	holder.Stderr = holder.Stdout
	if err := holder.Start(); err != nil {
		return err
	}
	if said, _ := io.ReadAll(output); json.Unmarshal(said, answer) != nil {
		return errors.New(string(bytes.TrimSpace(said)))
	}
	return nil
}

var errEnded = errors.New("it has ended by itself")

// release returns when nothing is left.
func release[Ending any](token string) (ending Ending, err error) {
	holder, err := net.Dial("unix", socketOf(token))
	if kernel.Ignore(err, unix.ENOENT, unix.ECONNREFUSED) != nil {
		return ending, err
	}
	if err != nil || json.NewDecoder(holder).Decode(&ending) != nil {
		return ending, errEnded
	}
	return ending, holder.Close()
}
