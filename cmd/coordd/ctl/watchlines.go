package ctl

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"

	"github.com/spf13/pflag"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/cli"
)

// watchLines executes the commands in the lines of the input, which start watches and request their
// progress. It returns an error at the end of the input, as etcdctl does, or when a watch ends.
func (s *settings) watchLines(ctx context.Context, c *client.Client, p *cli.Printer, in io.Reader) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	lines, failed := make(chan string), make(chan error)
	report := func(err error) {
		select {
		case failed <- err:
		case <-ctx.Done():
		}
	}
	go func() { // a read of the standard input cannot be canceled, so this may only end with the process
		scanner := bufio.NewScanner(in)
		for scanner.Scan() {
			select {
			case lines <- scanner.Text():
			case <-ctx.Done():
				return
			}
		}
		err := cmp.Or(scanner.Err(), io.EOF)
		report(cli.Errorf(cli.ExitInput, "error reading watch request line: %w", err))
	}()
	var watchers []*client.Watcher
	for {
		select {
		case err := <-failed:
			return err
		case <-ctx.Done():
			return ctx.Err()
		case line := <-lines:
			words, err := splitWords(line)
			switch {
			case err == nil && len(words) == 0:
			case err == nil && words[0] == "progress":
				for _, w := range watchers {
					w.RequestProgress()
				}
			case err == nil && words[0] == "watch":
				w, follow, err := s.watchLine(ctx, c, p, words[1:])
				if errors.As(err, new(*cli.Error)) {
					return err
				}
				if err != nil {
					p.Note("Invalid command %s (%v)", line, err)
					continue
				}
				watchers = append(watchers, w)
				go func() { report(follow()) }()
			case err != nil:
				p.Note("Invalid command %s (%v)", line, err)
			default:
				p.Note("Invalid command %s (use watch or progress)", line)
			}
		}
	}
}

// watchLine starts a watch with the arguments in a line. The returned function prints its changes
// until it ends.
func (s *settings) watchLine(ctx context.Context, c *client.Client, p *cli.Printer, words []string) (*client.Watcher, func() error, error) {
	var f watchFlags
	flags := pflag.NewFlagSet("watch", pflag.ContinueOnError)
	flags.Usage = func() {}
	f.register(flags)
	cli.ReadNumbers(flags)
	if err := flags.Parse(words); err != nil {
		return nil, nil, cli.WithExit(cli.ExitArguments, cli.AdviseFlag(flags, "watch", err))
	}
	if flags.NArg() == 0 && len(s.watchKeys()) == 0 {
		return nil, nil, errors.New("the key is missing")
	}
	key, opts, command, err := f.parse(s, flags.Args(), flags.ArgsLenAtDash())
	if err != nil {
		return nil, nil, err
	}
	w, err := f.start(ctx, s, c, p, key, opts)
	return w, func() error { return f.follow(ctx, c, w, p, command) }, err
}
