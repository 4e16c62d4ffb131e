/** Limits of the texts that a request writes into headers. The command line checks them without loading a schema. */

/** Ten times the longest published template. A request as a whole stays far below 1 MiB. */
export const CHAT_TEMPLATE_CHARACTERS_MAX = 200_000;
