"""Compares a JSON report of Ginkgo with a list of expected failures.

Usage: judge.py REPORT EXPECTED COUNTS. It writes the counts of each family to COUNTS, and fails if a test fails that
is not listed, a listed test does not fail, or no test of a family passes.
"""
import collections
import json
import os
import sys

FAMILIES = {"json": "JSON", "probabilistic": "Bloom filters", "search": "search"}


def main(report, expected, counts_file):
    with open(expected) as lines:
        listed = {line.strip() for line in lines if line.strip() and not line.startswith("#")}
    with open(report) as file:
        specs = [spec for spec in json.load(file)[0]["SpecReports"] if spec["LeafNodeType"] == "It"]
    counts = {family: collections.Counter() for family in FAMILIES.values()}
    problems, failed = [], set()
    for spec in specs:
        name = spec["ContainerHierarchyTexts"][0] + ": " + spec["LeafNodeText"].strip()
        family = FAMILIES[os.path.basename(spec["LeafNodeLocation"]["FileName"]).split("_")[0]]
        message = " ".join(spec.get("Failure", {}).get("Message", "").split())
        if spec["State"] == "passed":
            counts[family]["passed"] += 1
            if name in listed:
                problems.append(f"passes, but is listed: {name}")
        elif spec["State"] in ("skipped", "pending"):
            counts[family]["skipped"] += bool(message)  # those of other families are skipped without a message
        else:
            counts[family]["failed"] += 1
            failed.add(name)
            if name not in listed:
                problems.append(f"fails: {name}\n  line {spec['Failure']['Location']['LineNumber']}: {message[:300]}")
    problems += [f"is listed, but does not fail: {name}" for name in sorted(listed - failed)]
    problems += [f"no test passes: {family}" for family, count in counts.items() if not count["passed"]]
    with open(counts_file, "w") as out:
        for family, count in counts.items():
            print(f"{family}: {count['passed']} passed, {count['failed']} failed, {count['skipped']} skip themselves", file=out)
    return "\n".join(problems) or None


sys.exit(main(*sys.argv[1:]))
