package info

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"runtime"
	"strconv"
	"time"

	"redoubt/internal/redis/saving"
	"redoubt/internal/system/cpu"
	"redoubt/server/internal/admission/emulation"
	"redoubt/server/internal/syntax"
)

func infoServer(t *infoText) {
	uptime := int64(t.Uptime().Seconds())
	_, port := syntax.SplitAddr(t.Listen)
	if t.client.Kind() == emulation.SentinelPort {
		_, port = syntax.SplitAddr(t.client.Conn().LocalAddr().String())
	}
	t.line("redis_version", t.Features.RedisVersion())
	t.line("redis_git_sha1", "00000000")
	t.line("redis_git_dirty", 0)
	t.line("redis_build_id", t.Version)
	t.line("redoubt_version", t.versionNumbers)
	t.line("redoubt_build", t.Version)
	t.line("redis_mode", t.client.Kind().Mode(t.client.SpeaksCluster()))
	t.line("os", runtime.GOOS+" "+runtime.GOARCH)
	t.line("arch_bits", strconv.IntSize)
	t.line("go_version", t.goNumbers)
	t.line("go_build", runtime.Version())
	t.line("process_id", os.Getpid())
	t.line("process_supervised", "no")
	t.line("run_id", t.runID)
	t.line("tcp_port", port)
	t.line("server_time_usec", time.Now().UnixMicro())
	t.line("uptime_in_seconds", uptime)
	t.line("uptime_in_days", uptime/(24*60*60))
	t.lines(ticksPerSecond, "hz", "configured_hz")
	t.line("lru_clock", time.Now().Unix()&(1<<24-1))
	t.line("executable", t.executable)
	t.line("config_file", t.File)
	t.line("io_threads_active", 0)
}

// versionNumbers finds the numbers of a version, such as those of "v1.2.3-rc1" or "go1.26".
var versionNumbers = regexp.MustCompile(`\d+(\.\d+)*`)

// numbersOf returns the numeric part of a version. Programs expect that form in every field whose name ends in
// _version.
func numbersOf(version string) string { return cmp.Or(versionNumbers.FindString(version), "0.0.0") }

// ticksPerSecond is how often the leader checks for expired keys.
const ticksPerSecond = 10

func infoClients(t *infoText) {
	clients := t.Clients()
	t.sample.Server.Clients = int64(clients.Count)
	t.sample.Server.MaxClients = clients.Max
	t.metrics("connected_clients")
	t.line("cluster_connections", 0)
	t.metrics("relayed_clients", "maxclients")
	t.line("client_recent_max_input_buffer", clients.LargestInput)
	t.line("client_recent_max_output_buffer", clients.LargestOutput)
	t.metrics("blocked_clients", "tracking_clients")
	t.line("pubsub_clients", clients.Subscribers)
	t.line("clients_in_timeout_table", 0) // each waiting client has a deadline of its own
	keys, ends := t.Queues.Keys()
	t.line("total_blocking_keys", keys)
	t.line("total_blocking_keys_on_nokey", ends)
}

// infoPersistence reports saves in Redis's RDB fields, and the size of the log in its AOF fields.
func infoPersistence(t *infoText) {
	st := &t.sample.Status
	t.line("loading",
		syntax.OneIf(t.client.Relayed() == nil && (t.Engine.Behind() || t.Engine.Staleness() < 0 || t.IsJoining())))
	t.lines(0, "async_loading", "current_cow_peak", "current_cow_size", "current_cow_size_age")
	t.line("current_fork_perc", "0.00")
	t.lines(0, "current_save_keys_processed", "current_save_keys_total")
	saves, changes := t.saves()
	t.line("rdb_changes_since_last_save", changes)
	t.line("rdb_bgsave_in_progress", syntax.OneIf(saves.Dump.Busy))
	t.line("rdb_last_save_time", t.Saver.LastSave(st))
	t.line("rdb_last_bgsave_status", okOrErr(saves.Dump.Failures == 0))
	t.line("rdb_last_bgsave_time_sec", int64(saves.Dump.Took.Seconds()))
	t.line("rdb_current_bgsave_time_sec", int64(saves.Dump.Running.Seconds()))
	if t.Files != nil { // snapshots are not counted
		t.line("rdb_saves", saves.Dump.Count)
	}
	t.lines(0, "rdb_last_cow_size", "rdb_last_load_keys_expired", "rdb_last_load_keys_loaded")
	t.line("aof_enabled", syntax.OneIf(saves.AppendOnly))
	t.line("aof_rewrite_in_progress", syntax.OneIf(saves.Rewrite.Busy))
	t.line("aof_rewrite_scheduled", 0)
	t.line("aof_last_rewrite_time_sec", int64(saves.Rewrite.Took.Seconds()))
	t.line("aof_current_rewrite_time_sec", int64(saves.Rewrite.Running.Seconds()))
	t.line("aof_last_bgrewrite_status", okOrErr(saves.Rewrite.Failures == 0))
	t.line("aof_rewrites", saves.Rewrite.Count)
	t.line("aof_rewrites_consecutive_failures", saves.Rewrite.Failures)
	t.line("aof_last_write_status", "ok") // a node that fails to write its log stops
	t.lines(0, "aof_last_cow_size", "module_fork_in_progress", "module_fork_last_cow_size")
	t.line("aof_current_size", st.LogBytes)
	t.lines(0, "aof_base_size", "aof_pending_rewrite", "aof_buffer_length", "aof_pending_bio_fsync",
		"aof_delayed_fsync")
}

// saves describes Redis's files if the node writes them, and otherwise its snapshots.
func (t *infoText) saves() (_ saving.Status, changes int64) {
	if t.Files != nil {
		return t.Files.Status(), t.Files.Changes()
	}
	st := &t.sample.Status
	s := saving.Status{Config: saving.Config{AppendOnly: true}, Dump: saving.NoProgress, Rewrite: saving.NoProgress}
	s.Dump.Busy = st.SnapshotInProgress || t.Saver.Running()
	if !st.LastSnapshotOK {
		s.Dump.Failures = 1
	}
	return s, int64(st.Applied - min(st.SnapshotIndex, st.Applied))
}

func okOrErr(ok bool) string {
	if ok {
		return "ok"
	}
	return "err"
}

func infoCPU(t *infoText) {
	user, system := cpu.Times()
	t.line("used_cpu_sys", fmt.Sprintf("%.6f", system.Seconds()))
	t.line("used_cpu_user", fmt.Sprintf("%.6f", user.Seconds()))
	t.lines("0.000000", "used_cpu_sys_children", "used_cpu_user_children")
}

func infoModules(t *infoText) {
	for _, name := range t.Features.Modules() {
		t.line("module",
			fmt.Sprintf("name=%s,ver=%d,api=1,filters=0,usedby=[],using=[],options=[]", name, emulation.ModuleVersion))
	}
}
