/** What another program needs to know to run a finished GGUF. `POST /v1/gguf-model` answers with it. */

export interface ChatMessage {
  readonly role: 'system' | 'user' | 'assistant';
  readonly content: string;
}

/** The text that a chat template writes around messages, without the BOS that a tokenizer adds. */
export interface ChatDelimiters {
  /** Before a conversation that starts with the user; includes a default system prompt. */
  readonly beforeUser: string;
  /** Before a conversation that starts with a system prompt. */
  readonly beforeSystem: string;
  readonly systemToUser: string;
  readonly userToAssistant: string;
  readonly assistantToUser: string;
  /** After the user's last message, where the model continues. */
  readonly generationPrompt: string;
}

export interface ChatFormat {
  /** Conversations, and the prompts that the file's template makes of them, without `bos`. */
  readonly samples: readonly {
    readonly messages: readonly ChatMessage[];
    readonly prompt: string;
  }[];
  /** Undefined if fixed delimiters do not reproduce the samples. */
  readonly delimiters?: ChatDelimiters;
  /** The text of the token that the tokenizer puts first; empty if it adds none. */
  readonly bos: string;
  /** The texts of the tokens that end an answer. */
  readonly stops: readonly string[];
  /** Whether the template asks for the date. */
  readonly hasDate?: boolean;
  /** Whether it is the newer of two models that share an architecture: Nemotron 3.5, Muse Glimmer 1.5 or Qwen4. */
  readonly hasNewerFormat?: boolean;
}

export interface GgufModelReport {
  /** The file, or all parts of a split one in order. */
  readonly paths: readonly string[];
  readonly architecture: string;
  readonly use: 'chat' | 'completion' | 'embedding' | 'reranker' | 'mmproj' | 'adapter' | 'imatrix';
  /** The llama.cpp command; absent if the file is not a model. */
  readonly run?: string | undefined;
  readonly mtpLayers: number;
  /** The block types of its tensors. */
  readonly types: readonly string[];
  /** Whether its tokenizer appends EOS to every text. */
  readonly addsEos: boolean;
  /** Undefined if the file has no chat template, or one that fails. */
  readonly chat?: ChatFormat;
  /** Why its chat template fails. */
  readonly templateError?: string;
}
