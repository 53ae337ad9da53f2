package gate

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// released has the gates of each version that was released. Logs depend on them, so a line never changes.
var released = map[int]string{
	2: `AppendFsync ArgumentDocs Bounds DeliveryLimit Drafts EqualExpiryCost Farewell FieldExpiry Following LogPieces LogTime
		LongStrings MemberRuns PagesOnce RandomInOrder Redis8 RestoreJump RowsInParts ScriptRules ShortCursors UsedKeys
		UsersApart VersionInState`,
	3: `BoundedCalls BoundedChores CheapScans ChosenSettings ClockVersions ClusterRules CostOfWork Documents
		FormerMasterID GatheredBytes GroupLag LongMembers ProportionalCost Redis810 ReportedVoters Shards ShortBounds
		SwapVersions TimeArguments UniformRandomKey UnloggedWaits WholeTransactions`,
	4: `AcknowledgedMessages BalancedBytes BlockInScripts BoundedMessages Causes ClampedEntriesRead
		DatabaseLimits DatabaseRules EvictionAcrossSlots ExactTimes Healing HomeCatalog
		IndexStructures NewHome OneVisibility Placement RisingTime RoomForMoves
		SaturatedCount ScriptSubscribers SearchLanguage Trunks UnchargedHiddenRows WatchTurns`,
	5: `Ancestors CaughtRefusals ClampingSources Epochs HomeChannels HotKeys
		Offers Replicas SearchReplies SplitKeys SpreadEvictedFirst ThriftySearch
		UnreadVictims ValkeyCommands ValkeyNames`,
	6: `Allowances AwaitedKeys Clones FaithfulEffects PausedBuilds Redis74Replicas
		Units`,
}

// TestGates demands that the gates of released versions are those above, and that all others have the value Next.
func TestGates(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "gate.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	values := map[string]string{}
	ast.Inspect(file, func(n ast.Node) bool {
		if spec, ok := n.(*ast.ValueSpec); ok &&
			!slices.Contains([]string{"First", "Released", "Next"}, spec.Names[0].Name) {
			values[spec.Names[0].Name] = types.ExprString(spec.Values[0])
		}
		return true
	})
	if First != 1 || len(released) != Released-First {
		t.Errorf("the gates of %d versions are listed, but versions %d to %d are released",
			len(released), First, Released)
	}
	for version, names := range released {
		for name := range strings.FieldsSeq(names) {
			if values[name] != strconv.Itoa(version) {
				t.Errorf("%s is %q, but was released as %d", name, values[name], version)
			}
			delete(values, name)
		}
	}
	for name, value := range values {
		if value != "Next" {
			t.Errorf("%s is %s, but was not released: a new gate has the value Next", name, value)
		}
	}
}
