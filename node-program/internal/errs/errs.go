// Package errs adds context to errors, and tells the harmless ones from the others.
package errs

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"cni-migrate/node-program/internal/logs"
)

// Wrap puts what was being done before an error. It returns nil for nil.
func Wrap(err error, format string, arguments ...any) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", fmt.Sprintf(format, arguments...), err)
}

// OneLine returns the text of joined errors without line breaks.
func OneLine(err error) string { return strings.ReplaceAll(err.Error(), "\n", "; ") }

type joined interface {
	error
	Unwrap() []error
}

// Ignore returns nil for a harmless error. Of joined errors, all must be harmless.
func Ignore(err error, harmless ...error) error {
	if all, isJoined := errors.AsType[joined](err); isJoined {
		if slices.ContainsFunc(all.Unwrap(), func(err error) bool { return Ignore(err, harmless...) != nil }) {
			return err
		}
		return nil
	}
	if isAny(err, harmless...) {
		return nil
	}
	return err
}

func isAny(err error, kinds ...error) bool {
	return slices.ContainsFunc(kinds, func(kind error) bool { return errors.Is(err, kind) })
}

// IsLocalFault tells whether this node has run out of something, or can't read its disk.
// Such an error says nothing about the pod, the agent or the peer that was asked.
func IsLocalFault(err error) bool {
	return isAny(err, syscall.ENOMEM, syscall.ENOBUFS, syscall.EMFILE, syscall.ENFILE, syscall.EIO)
}

// Warn logs an error that must stop nothing.
func Warn(err error) {
	if err != nil {
		logs.Warning.Printf("%v", err)
	}
}

// IsFull tells whether an error says only that a file system has no space left.
func IsFull(err error) bool { return err != nil && Ignore(err, syscall.ENOSPC, syscall.EDQUOT) == nil }

// UnlessFull only warns of a full file system, and returns any other error. It is for files that the way to flannel can do without.
func UnlessFull(err error) error {
	if !IsFull(err) {
		return err
	}
	Warn(err)
	return nil
}

// Tolerate returns a local fault, and only warns of any other error.
// It is for work on what others control, such as the inside of a pod: they must not be able to stop a move.
func Tolerate(err error) error {
	if IsLocalFault(err) {
		return err
	}
	Warn(err)
	return nil
}

// InOrder runs the steps, and stops at the first that fails.
func InOrder(steps ...func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// Each works on every item, also after a failure, and joins the errors. Their text has the first 20, and counts the others.
func Each[Item any](items []Item, work func(Item) error) error {
	var failures list
	for _, item := range items {
		if err := work(item); err != nil {
			failures = append(failures, err)
		}
	}
	if failures == nil {
		return nil
	}
	return failures
}

type list []error

func (all list) Unwrap() []error { return all }

func (all list) Error() string {
	const mostShown = 20
	if len(all) <= mostShown {
		return errors.Join(all...).Error()
	}
	return fmt.Sprintf("%v\nand %d more", errors.Join(all[:mostShown]...), len(all)-mostShown)
}
