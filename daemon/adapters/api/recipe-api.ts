/**
 * The routes of the recipe commands.
 *
 *   proto/requests/recipe-requests.ts ──▶ LocalRecipes ──▶ proto/reports/recipe-report.ts
 */

import { Hono, type HonoRequest } from 'hono';
import { stream } from 'hono/streaming';
import { jsonLine } from '../../../proto/encoding/escape.ts';
import type { Notify } from '../../../proto/events/notices.ts';
import type { FaultMessage } from '../../../proto/fault.ts';
import type { ChoiceLine, CompleteChoice } from '../../../proto/reports/choice.ts';
import type {
  RecipeListing,
  RecipeReport,
  ShippedRecipe,
} from '../../../proto/reports/recipe-report.ts';
import {
  type ChooseRequest,
  chooseRequest,
  type RecipeCheckRequest,
  type RecipeFromRequest,
  recipeCheckRequest,
  recipeFromRequest,
  recipeShowRequest,
} from '../../../proto/requests/recipe-requests.ts';
import { messageOf, parseBody } from './api-faults.ts';

/** The daemon's answers about recipes. Every method may throw a FaultError. */
export interface LocalRecipes {
  list(): RecipeListing[];
  /** The built-in recipe of an ftype. */
  show(ftype: string): Promise<ShippedRecipe>;
  from(request: RecipeFromRequest): Promise<ShippedRecipe>;
  check(request: RecipeCheckRequest): Promise<RecipeReport>;
  choose(request: ChooseRequest, notify: Notify, signal: AbortSignal): Promise<CompleteChoice>;
}

/** What the local API does by itself for an answer that is not streamed. */
interface StreamHooks {
  /** Keeps the daemon from exiting. */
  readonly whileAnswering: (answer: () => Promise<void>) => Promise<void>;
  readonly onFault: (request: HonoRequest, fault: FaultMessage) => void;
}

/** Routes below /v1/recipes. */
export function recipeRoutes(
  recipes: LocalRecipes,
  { whileAnswering, onFault }: StreamHooks,
): Hono {
  const app = new Hono();
  app.get('/', (context) => context.json(recipes.list()));
  app.post('/show', async (context) => {
    const { ftype } = await parseBody(recipeShowRequest, context);
    return context.json(await recipes.show(ftype));
  });
  app.post('/from', async (context) =>
    context.json(await recipes.from(await parseBody(recipeFromRequest, context))),
  );
  app.post('/check', async (context) =>
    context.json(await recipes.check(await parseBody(recipeCheckRequest, context))),
  );
  app.post('/choose', async (context) => {
    const request = await parseBody(chooseRequest, context);
    context.header('content-type', 'application/x-ndjson');
    return stream(context, async (lines) => {
      const send = (line: ChoiceLine) => lines.write(jsonLine(line));
      const notify: Notify = (text, kind) => void send({ type: 'notice', text, kind });
      const gone = new AbortController();
      lines.onAbort(() => gone.abort());
      await whileAnswering(async () => {
        try {
          await send({
            type: 'choice',
            report: await recipes.choose(request, notify, gone.signal),
          });
        } catch (error) {
          const fault = messageOf(error);
          if (!gone.signal.aborted) onFault(context.req, fault);
          await send({ type: 'fault', fault });
        }
      });
    });
  });
  return app;
}
