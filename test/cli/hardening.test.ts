/** Checks that the files in examples/deploy ask for no privileges. */
import { expect, test } from "bun:test";
import { parseAllDocuments } from "yaml";
import { textOf } from "../support/source.ts";

// The rules are those of https://kubernetes.io/docs/concepts/security/pod-security-standards/#restricted.
test.each(["kubernetes.yaml", "kubernetes.engine.yaml"])(
  "the pods of %s meet the Pod Security Standard restricted",
  (file: string) => {
    const text = textOf(`examples/deploy/${file}`);
    const pod = parseAllDocuments(text).map((each) => each.toJS().spec.template?.spec).find(Boolean);
    expect(pod.securityContext).toMatchObject({
      runAsNonRoot: true,
      runAsUser: 1000,
      seccompProfile: { type: "RuntimeDefault" },
    });
    for (const { securityContext } of [...pod.containers, ...pod.initContainers ?? []]) {
      expect(securityContext).toEqual({ allowPrivilegeEscalation: false, capabilities: { drop: ["ALL"] } });
    }
    for (const volume of pod.volumes) expect(Object.keys(volume)).toEqual(["name", "configMap"]);
    expect(text).not.toMatch(/\bhost(Network|PID|IPC|Port|Path)\b/);
  },
);
