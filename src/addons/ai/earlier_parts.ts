import type { UIMessage, UIMessageChunk } from "ai";

type Part = UIMessage["parts"][number];
type ToolPart = Extract<Part, { toolCallId: string }>;

/**
 * Returns the chunks from which a page builds `message` again. An answer that goes on after a tool call continues such a
 * message, and the AI SDK empties it before it resumes.
 */
export function chunksOf({ parts, metadata }: UIMessage): UIMessageChunk[] {
  const chunks = parts.flatMap((part, at): object[] => {
    if ("toolCallId" in part) return toolChunksOf(part);
    if (part.type === "step-start") return [{ type: "start-step" }];
    // All other parts look like their chunks.
    if (part.type !== "text" && part.type !== "reasoning") return [part];
    const { type, text, state: _state, ...rest } = part, id = ("id" in part && part.id) || `earlier-${at}`;
    return [{ type: `${type}-start`, id }, { type: `${type}-delta`, id, delta: text }, {
      ...rest,
      type: `${type}-end`,
      id,
    }];
  });
  return [
    ...metadata === undefined ? [] : [{ type: "message-metadata", messageMetadata: metadata }],
    ...chunks,
  ] as UIMessageChunk[];
}

/** Gives the input as a delta, because `tool-input-available` would make the page run the tool again. */
function toolChunksOf(part: ToolPart): object[] {
  const { toolCallId, providerExecuted, title, toolMetadata, approval } = part,
    dynamic = part.type === "dynamic-tool";
  const toolName = dynamic ? part.toolName : part.type.slice("tool-".length),
    providerMetadata = part.callProviderMetadata;
  const chunks: object[] = [
    {
      type: "tool-input-start",
      toolCallId,
      toolName,
      dynamic,
      providerExecuted,
      title,
      toolMetadata,
      providerMetadata,
    },
    { type: "tool-input-delta", toolCallId, inputTextDelta: JSON.stringify(part.input) ?? "" },
  ];
  if (approval !== undefined) {
    const { id: approvalId, approved, reason, descriptor: approvalDescriptor, requestReason, ...rest } =
      approval;
    chunks.push({
      ...rest,
      type: "tool-approval-request",
      toolCallId,
      approvalId,
      approvalDescriptor,
      reason: requestReason,
    });
    if (approved !== undefined) chunks.push({ type: "tool-approval-response", approvalId, approved, reason });
  }
  if (part.state === "output-denied") chunks.push({ type: "tool-output-denied", toolCallId });
  if (part.state !== "output-available" && part.state !== "output-error") return chunks;
  const result = part.state === "output-error" ? { errorText: part.errorText } : { output: part.output };
  return [...chunks, {
    ...result,
    type: `tool-${part.state}`,
    toolCallId,
    providerMetadata: part.resultProviderMetadata,
  }];
}
