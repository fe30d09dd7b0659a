// Package holder is for what one request begins and a later one ends. A second process holds it meanwhile, and ends it if that request never comes.
package holder

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"regexp"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/service"
)

const isHolder = "CNI_MIGRATE_HOLDS"

// PlainToken matches what may stand in a path.
var PlainToken = regexp.MustCompile(`^[0-9a-f]{1,32}$`)

func socketOf(token string) string { return "/run/cni-migrate-held." + token }

// Ender ends what is held, and returns the answer of the request that asks for that.
type Ender[Ending any] func() (Ending, error)

// Hold runs begin in a second process, and returns its answer. In that process it does not return, unless begin fails.
func Hold[Answer, Ending any](request any, token string, forMs int, begin func() (Answer, Ender[Ending], error)) (answer Answer, err error) {
	if !PlainToken.MatchString(token) {
		return answer, fmt.Errorf("%q is no token", token)
	}
	if os.Getenv(isHolder) == "" {
		err := startHolder(request, &answer)
		return answer, err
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
	// The first process reads until stdout and stderr are closed.
	err = errors.Join(json.NewEncoder(os.Stdout).Encode(answer), listener.SetDeadline(time.Now().Add(time.Duration(forMs)*time.Millisecond)))
	if err == nil {
		err = errors.Join(unix.Dup3(0, 1, 0), unix.Dup3(0, 2, 0))
	}
	if err != nil {
		_, endErr := end()
		return answer, fmt.Errorf("leaving the request's process: %w", errors.Join(err, endErr, listener.Close()))
	}
	go func() {
		<-stopped
		listener.Close()
	}()
	asker, acceptErr := listener.Accept()
	ending, err := end()
	// The answer comes first, and then the text of an error. If they do not arrive, the asker says that it has ended by itself.
	if listener.Close(); acceptErr == nil {
		output := json.NewEncoder(asker)
		if errs.Warn(output.Encode(ending)); err != nil {
			errs.Warn(output.Encode(err.Error()))
		}
	}
	os.Exit(0)
	return answer, nil
}

func startHolder(request, answer any) error {
	given, err := json.Marshal(request)
	if err != nil {
		return fmt.Errorf("encoding the request: %w", err)
	}
	holder := exec.Command("/proc/self/exe", os.Args[1])
	holder.Args[0], holder.Dir, holder.Env = os.Args[0], "/", append(os.Environ(), isHolder+"=1")
	holder.Stdin, holder.SysProcAttr = bytes.NewReader(given), &syscall.SysProcAttr{Setsid: true}
	holder.Stderr = os.Stderr
	output, err := holder.StdoutPipe()
	if err == nil {
		err = holder.Start()
	}
	if err != nil {
		return fmt.Errorf("starting a second process: %w", err)
	}
	said, err := io.ReadAll(output)
	if err != nil {
		return fmt.Errorf("reading the answer of the second process: %w", err)
	}
	if json.Unmarshal(said, answer) != nil {
		// It has said why on stderr.
		return errs.Wrap(cmp.Or(holder.Wait(), io.ErrUnexpectedEOF), "the second process has no answer")
	}
	return nil
}

// ErrEnded says that nothing is held under a token.
var ErrEnded = errors.New("it has ended by itself")

// Release ends what is held under a token, and returns when nothing is left of it.
func Release[Ending any](token string) (ending Ending, err error) {
	holder, err := net.Dial("unix", socketOf(token))
	if err != nil {
		return ending, cmp.Or(errs.Ignore(err, unix.ENOENT, unix.ECONNREFUSED), ErrEnded)
	}
	defer holder.Close()
	input, failure := json.NewDecoder(holder), ""
	if err := input.Decode(&ending); err != nil {
		return ending, cmp.Or(errs.Tolerate(errs.Wrap(errs.Ignore(err, io.EOF), "reading the answer of the second process")), ErrEnded)
	}
	if err := input.Decode(&failure); err != nil {
		return ending, errs.Wrap(errs.Ignore(err, io.EOF), "reading the answer of the second process")
	}
	return ending, errors.New(failure)
}
