package main

import (
	"cmp"
	"context"
	"encoding/json"
	"log"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
)

// The verdicts of a health check.
const passes, fails, silent = "+", "-", "?"

// health is what an operator is told during a fault.
type health struct {
	// The verdicts of each check, with one character for each member.
	Checks map[string]string `json:"checks"`
	Status string            `json:"status,omitempty"` // The summary of `mainstayctl status`.
	Doctor []finding         `json:"doctor,omitempty"` // The warnings and failures of `mainstayctl status`.
}

type finding struct {
	Check   string `json:"check"`
	Verdict string `json:"verdict"`
	Summary string `json:"summary"`
}

// askHealth runs the health checks of all members, and logs their full responses. It runs mainstayctl afterwards,
// because starting that program takes enough processor time to change the verdicts on a busy machine.
func (r *run) askHealth() *health {
	checks := map[string]func(i int) string{"readyz": r.httpCheck("/readyz"), "livez": r.httpCheck("/livez"), "grpc": r.grpcCheck}
	h := &health{Checks: map[string]string{}}
	var asking sync.WaitGroup
	if r.ctl != "" {
		checks["can-stop"] = r.httpCheck("/can-stop")
	}
	verdicts := map[string][]string{}
	for name, check := range checks {
		byMember := make([]string, len(r.Members))
		verdicts[name] = byMember
		for i := range r.Members {
			asking.Go(func() { byMember[i] = check(i) })
		}
	}
	asking.Wait()
	for name, byMember := range verdicts {
		h.Checks[name] = strings.Join(byMember, "")
	}
	if r.ctl != "" {
		asking.Go(func() { h.Status = summary(r.runCtl("status")) })
		asking.Go(func() { h.Doctor = problems(r.runCtl("status", "--checks", "-w", "json")) })
		asking.Wait()
	}
	return h
}

func (r *run) httpCheck(path string) func(i int) string {
	return func(i int) string {
		code, body := probe(r.Members[i], path)
		log.Printf("%s %s: %d %q", memberName(i), path, code, body)
		switch code {
		case http.StatusOK:
			return passes
		case 0:
			return silent
		}
		return fails
	}
}

func (r *run) grpcCheck(i int) string {
	var response *healthpb.HealthCheckResponse
	err := r.Members[i].Ask(3*time.Second, func(ctx context.Context, client *clientv3.Client) (err error) {
		response, err = healthpb.NewHealthClient(client.ActiveConnection()).Check(ctx, &healthpb.HealthCheckRequest{})
		return err
	})
	log.Printf("%s gRPC health: %v, error: %v", memberName(i), response.GetStatus(), err)
	if status.Code(err) == codes.DeadlineExceeded {
		return silent
	} else if response.GetStatus() == healthpb.HealthCheckResponse_SERVING {
		return passes
	}
	return fails
}

// runCtl runs mainstayctl against the last member, and returns its standard output.
func (r *run) runCtl(args ...string) string {
	ctx, cancel := context.WithTimeout(context.Background(), requestDeadline)
	defer cancel()
	cmd := exec.CommandContext(ctx, r.ctl, append(args, "--endpoints", r.Members[len(r.Members)-1].ClientURL(),
		"--cacert", r.Certs.Path("ca"), "--cert", r.Certs.Path("cert"), "--key", r.Certs.Path("key"))...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // As for the members; see Network.addHost.
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output() // The commands exit with an error when they find a problem.
	log.Printf("mainstayctl %s, error: %v\n%s%s", args[0], err, out, &stderr)
	return string(out)
}

// noReport stands for the output of a command that could not examine the cluster. The log has the reason.
const noReport = "no report"

// summary returns the first line of the output of status, without its label.
func summary(output string) string {
	line, _, _ := strings.Cut(output, "\n")
	return cmp.Or(strings.TrimSpace(strings.TrimPrefix(line, "Cluster:")), noReport)
}

// problems returns the warnings and failures in the JSON output of `status --checks`. It omits that the cluster has no backups.
func problems(output string) []finding {
	var report struct{ Findings []finding }
	if err := json.Unmarshal([]byte(output), &report); err != nil {
		return []finding{{Check: noReport, Summary: err.Error()}}
	}
	return slices.DeleteFunc(report.Findings, func(f finding) bool {
		return strings.EqualFold(f.Verdict, "ok") || strings.EqualFold(f.Verdict, "unknown") || f.Check == "backups"
	})
}
